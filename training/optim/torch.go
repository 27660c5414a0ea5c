package optim

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
)

// torchSlots has the optimizers of torch.optim that scripts can use, with the number of state values per parameter.
// Their Spec has only a name: the hyperparameters arrive with each gradient, as a Group.
var torchSlots = map[string]int{
	"torch_sgd": 0, "torch_momentum": 1, "torch_adagrad": 1, "torch_adam": 2, "torch_amsgrad": 3,
	"torch_rmsprop": 1, "torch_rmsprop_full": 3, // the latter supports momentum and centering
}

// maxSlots is the largest number of slots of any optimizer.
const maxSlots = 3

// IsTorch reports whether this is an optimizer of torch.optim, which takes its hyperparameters from a Control.
func (s Spec) IsTorch() bool {
	_, found := torchSlots[s.Name]
	return found
}

// Group has the hyperparameters of a parameter group for one step. Zero is a value, not a default. Optimizers other
// than those of torch.optim use only Rate, in place of Spec.Rate.
type Group struct {
	Rate float32 `json:"rate"`
	// L2 times a parameter is added to its gradient. WeightDecay is decoupled from the gradient, as in AdamW.
	L2          float32 `json:"l2,omitempty"`
	WeightDecay float32 `json:"weight_decay,omitempty"`
	Maximize    bool    `json:"maximize,omitempty"`
	Epsilon     float32 `json:"epsilon,omitempty"`

	// For SGD; RMSprop also has Momentum.
	Momentum  float32 `json:"momentum,omitempty"`
	Dampening float32 `json:"dampening,omitempty"`
	Nesterov  bool    `json:"nesterov,omitempty"`

	// For Adam.
	Beta1   float32 `json:"beta1,omitempty"`
	Beta2   float32 `json:"beta2,omitempty"`
	AMSGrad bool    `json:"amsgrad,omitempty"`

	// For Adagrad.
	RateDecay  float32 `json:"rate_decay,omitempty"`
	InitialSum float32 `json:"initial_sum,omitempty"`

	// For RMSprop. Gain is 1 - alpha, which float32 could not derive from alpha precisely enough.
	Gain     float32 `json:"gain,omitempty"`
	Centered bool    `json:"centered,omitempty"`
}

// update applies a tensor's count-th update, where count starts at 1. It overwrites the gradient. Source: the algorithms
// in the documentation of torch.optim.
func (g *Group) update(name string, count int, values []float32, state [][]float32, gradient []float32) {
	if g.Maximize {
		kernel.Scale(-1, gradient)
	}
	if g.L2 != 0 {
		kernel.Axpy(g.L2, values, gradient)
	}
	if g.WeightDecay != 0 {
		kernel.Scale(1-float32(g.Rate*g.WeightDecay), values)
	}
	switch name {
	case "torch_sgd", "torch_momentum":
		g.sgd(count, values, state, gradient)
	case "torch_adagrad":
		if count == 1 {
			for i := range state[0] {
				state[0][i] = g.InitialSum
			}
		}
		kernel.Adagrad(values, state[0], gradient, g.Rate/(1+float32(float32(count-1)*g.RateDecay)), g.Epsilon)
	case "torch_adam", "torch_amsgrad":
		if g.AMSGrad && len(state) > 2 {
			g.amsgrad(count, values, state[0], state[1], state[2], gradient)
		} else {
			kernel.Adam(values, state[0], state[1], gradient, g.Rate, g.Beta1, g.Beta2, g.Epsilon, count)
		}
	default:
		g.rmsprop(values, state, gradient)
	}
}

func (g *Group) sgd(count int, values []float32, state [][]float32, gradient []float32) {
	if g.Momentum != 0 && len(state) > 0 {
		velocity := state[0]
		if count == 1 { // The first gradient is not dampened.
			copy(velocity, gradient)
		} else {
			kernel.Scale(g.Momentum, velocity)
			kernel.Axpy(1-g.Dampening, gradient, velocity)
		}
		if g.Nesterov {
			kernel.Axpy(g.Momentum, velocity, gradient)
		} else {
			gradient = velocity
		}
	}
	kernel.SGD(values, gradient, g.Rate)
}

func (g *Group) amsgrad(count int, values, mean, square, largest, gradient []float32) {
	rate := g.Rate / float32(1-power(float64(g.Beta1), uint64(count)))
	correction := float32(1 - power(float64(g.Beta2), uint64(count)))
	for i, x := range gradient {
		mean[i] += float32((1 - g.Beta1) * (x - mean[i]))
		square[i] += float32((1 - g.Beta2) * (float32(x*x) - square[i]))
		largest[i] = max(largest[i], square[i])
		values[i] -= float32(rate*mean[i]) / (root(largest[i]/correction) + g.Epsilon)
	}
}

func (g *Group) rmsprop(values []float32, state [][]float32, gradient []float32) {
	square, full := state[0], len(state) > 2
	for i, x := range gradient {
		square[i] += float32(g.Gain * (float32(x*x) - square[i]))
		variance := square[i]
		if g.Centered && full {
			mean := state[2]
			mean[i] += float32(g.Gain * (x - mean[i]))
			variance = max(variance-float32(mean[i]*mean[i]), 0)
		}
		delta := x / (root(variance) + g.Epsilon)
		if g.Momentum > 0 && full {
			delta += float32(g.Momentum * state[1][i])
			state[1][i] = delta
		}
		values[i] -= float32(g.Rate * delta)
	}
}

func root(x float32) float32 { return float32(math.Sqrt(float64(x))) }
