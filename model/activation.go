package model

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
)

// activation is the elementwise function that a layer applies to its outputs.
type activation int

const (
	none activation = iota
	relu
	tanh
	sigmoid
)

// activations maps the names used in a Spec; the empty name is the default.
var activations = map[string]activation{"": relu, "relu": relu, "tanh": tanh, "sigmoid": sigmoid, "none": none}

// limit returns the bound of the initial weights, which are uniform in ±limit: √(6/inputs) for ReLU (He et al. 2015),
// and √(6/(inputs+outputs)) otherwise (Glorot & Bengio 2010).
func (a activation) limit(inputs, outputs int) float32 {
	fan := inputs + outputs
	if a == relu {
		fan = inputs
	}
	return float32(math.Sqrt(6 / float64(fan)))
}

// forward applies the activation to x in place.
func (a activation) forward(x []float32) {
	switch a {
	case relu:
		kernel.Relu(x, x)
	case tanh:
		kernel.Tanh(x, x)
	case sigmoid:
		kernel.Sigmoid(x, x)
	}
}

// backward converts delta in place from the gradient with respect to the outputs to the gradient with respect to the
// inputs. out holds the outputs. Every derivative can be computed from them, so the inputs need not be kept.
func (a activation) backward(delta, out []float32) {
	switch a {
	case relu:
		kernel.ReluGrad(delta, delta, out)
	case tanh:
		kernel.TanhGrad(delta, delta, out)
	case sigmoid:
		kernel.SigmoidGrad(delta, delta, out)
	}
}
