// Package optim updates parameters from gradients. An optimizer is a pure function of a range of values and their
// state, so the same code updates dense ranges and embedding rows, on primaries and on backups. Start with New.
package optim

import (
	"errors"
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
)

// Optimizer is a validated Spec with defaults applied. It is stateless and safe for concurrent use.
type Optimizer struct {
	spec Spec
	// A training step consists of partsPerStep gradients, and one update applies partsPerUpdate of them. 0 means 1.
	partsPerStep, partsPerUpdate uint64
	// priorUpdates counts the updates before version 0, see After.
	priorUpdates uint64
	// noDecay is by tensor; see WithoutDecay. The pointer keeps Optimizer comparable.
	noDecay *[]bool
	// recomputesFTRL is set before edition.IncrementalFTRL.
	recomputesFTRL bool
}

// New validates a spec and fills in its defaults.
func New(s Spec) (Optimizer, error) {
	if s.Name == rowwiseAdagrad {
		return Optimizer{}, fmt.Errorf("optimizer: %s keeps one value per embedding row and does not apply to dense parameters; "+
			"use adagrad here, and %s in table.optimizer",
			rowwiseAdagrad, rowwiseAdagrad)
	}
	return ForRows(s)
}

// ForRows is like New for an optimizer that only updates embedding rows, with Step.UpdateRows.
func ForRows(s Spec) (Optimizer, error) {
	if err := s.Validate(); err != nil {
		return Optimizer{}, err
	}
	if s.Schedule.Name == "cosine" && s.Schedule.Steps == 0 {
		return Optimizer{}, errors.New("optimizer: schedule: the 'cosine' schedule needs the total number of steps; see Schedule.Over")
	}
	return Optimizer{spec: s.withDefaults()}, nil
}

// Slots returns the number of state values per parameter. All are 0 at version 0.
func (o Optimizer) Slots() int {
	switch o.spec.Name {
	case "momentum", "adagrad", rowwiseAdagrad:
		return 1
	case "adam", "ftrl":
		return 2
	}
	return torchSlots[o.spec.Name]
}

// StateOf returns the number of values per slot for a row of the given dimension.
func (o Optimizer) StateOf(dimension int) int {
	if o.spec.Name == rowwiseAdagrad {
		return 1
	}
	return dimension
}

// Async returns an optimizer that applies each replica's gradient as a separate update. Together the updates move the
// parameters about as far as one update with their mean. Schedules still count training steps.
func (o Optimizer) Async(replicas int) Optimizer {
	o.partsPerStep = uint64(replicas)
	return o
}

// WithoutDecay returns an optimizer that makes Tensors.Update skip weight decay and l2 for the tensors marked in exempt.
// exempt is either nil or has the same length as Tensors.Ends.
func (o Optimizer) WithoutDecay(exempt []bool) Optimizer {
	o.noDecay = nil
	if exempt != nil {
		o.noDecay = &exempt
	}
	return o
}

// Several returns an Async optimizer for the mean gradient of the given number of replicas.
func (o Optimizer) Several(replicas int) Optimizer {
	o.partsPerUpdate = uint64(replicas)
	return o
}

// After returns an optimizer for a warm start from state that has seen the given number of updates. Schedules restart.
func (o Optimizer) After(updates uint64) Optimizer {
	o.priorUpdates = updates
	return o
}

// ForEdition returns an optimizer that follows the rules of an edition. The default is the newest.
func (o Optimizer) ForEdition(e edition.Edition) Optimizer {
	o.recomputesFTRL = o.spec.Name == "ftrl" && !e.Has(edition.IncrementalFTRL)
	return o
}

// Update computes the values of a version, counted from 1, from those of the previous version and the mean gradient.
// state has Slots() slices. All slices have equal length, must not overlap, and are overwritten. The update count
// derives from version, so there is no hidden state.
//
//	sgd       w -= rate·g
//	momentum  m = momentum·m + g; w -= rate·m  (Polyak 1964, as in Sutskever et al. 2013)
//	adagrad   s += g²; w -= rate·g/(√s + epsilon)  (Duchi, Hazan & Singer 2011)
//	adam      m, v = running means of g, g²; w -= rate·m̂/(√v̂ + epsilon)  (Kingma & Ba 2015, Algorithm 1)
//	ftrl      z, n = adjusted sum of g, sum of g²; w = 0 if |z| ≤ l1  (McMahan et al. 2013, Algorithm 1)
//	rowwise_adagrad  adagrad with one s per row, s += mean of g²  (rows only)
//
// Decoupled weight decay is applied first: w -= rate·decay·w (Loshchilov & Hutter 2019).
//
// With l1 and l2 the objective is loss + l1·Σ|w| + l2/2·Σw². l2 adds l2·w to the gradient in place. l1 is a proximal
// step after the update (kernel.SoftThreshold): each parameter moves toward 0 by l1 times its effective rate, and stops
// at 0. The effective rate is rate/(√s + epsilon) for adagrad, likewise for adam, and rate/(1 - momentum) for momentum,
// so l1 has the same meaning for all optimizers.
func (o Optimizer) Update(version uint64, values []float32, state [][]float32, gradient []float32) {
	step := o.Step(0, version)
	step.Update(values, state, gradient)
}

// Step is an optimizer prepared for one version. Reuse it to update many rows.
type Step struct {
	spec *Spec
	// rate is the scheduled learning rate. decayFactor is the weight decay factor, 1 without decay.
	rate, decayFactor float32
	count             int // updates so far
	// l1 is premultiplied by the rate. l1 and l2 are both 0 for ftrl, whose kernel applies them.
	l1, l2 float32
	// recomputesFTRL is that of the Optimizer.
	recomputesFTRL bool
}

// Step prepares the update that produces version, for state that was 0 at baseVersion. The learning rate schedule
// always counts from version 0.
func (o *Optimizer) Step(baseVersion, version uint64) Step {
	s := &o.spec
	parts := max(o.partsPerStep, 1)
	partsPerUpdate := max(o.partsPerUpdate, 1)
	rate := s.rateAt((version + parts - 1) / parts)
	part := rate * float32(partsPerUpdate) / float32(parts)
	step := Step{
		spec: s, rate: part, decayFactor: 1 - float32(part*s.WeightDecay), count: int(o.priorUpdates + (version-baseVersion+partsPerUpdate-1)/partsPerUpdate),
		recomputesFTRL: o.recomputesFTRL,
	}
	if s.Name == "adagrad" || s.Name == rowwiseAdagrad || s.Name == "ftrl" {
		step.rate = rate // Their effective rate already decays with the number of updates.
	}
	if s.Name != "ftrl" {
		step.l1 = float32(step.rate * s.L1 / (1 - s.Momentum))
		step.l2 = s.L2
	}
	return step
}

// Update is like Optimizer.Update at the step's version.
func (st *Step) Update(values []float32, state [][]float32, gradient []float32) {
	s := st.spec
	if st.l2 != 0 || s.WeightDecay != 0 {
		st.applyDecay(values, gradient)
	}
	switch s.Name {
	case "sgd":
		kernel.SGD(values, gradient, st.rate)
	case "momentum":
		kernel.Momentum(values, state[0], gradient, st.rate, s.Momentum)
	case "adagrad":
		kernel.Adagrad(values, state[0], gradient, st.rate, s.Epsilon)
	case "adam":
		kernel.Adam(values, state[0], state[1], gradient, st.rate, s.Beta1, s.Beta2, s.Epsilon, st.count)
	case replace:
		for i, g := range gradient {
			if math.Float32bits(g) != negativeZero {
				values[i] = g
			}
		}
	case "ftrl":
		if st.recomputesFTRL {
			kernel.FTRL(values, state[0], state[1], gradient, st.rate, s.Beta, s.L1, s.L2)
		} else {
			kernel.IncrementalFTRL(values, state[0], state[1], gradient, st.rate, s.Beta, s.L1, s.L2)
		}
	default:
		if !s.IsTorch() { // Torch optimizers do nothing without a Group.
			panic(fmt.Sprintf("optim: unknown optimizer %q", s.Name)) // New rejects other names.
		}
	}
	if st.l1 != 0 {
		st.applyL1(values, state)
	}
}

// UpdateWithSum updates one block from the gradient (a + b)·scale in a single pass, and returns the squared norm of
// a + b. b may be nil; a and b are not modified. The bits are those of kernel.AddTwo, kernel.Dot, kernel.Scale and
// Update. If there is no fused kernel for the optimizer, its options, the length or the CPU, it changes nothing and ok
// is false.
func (st *Step) UpdateWithSum(values []float32, state [][]float32, a, b []float32, scale float32) (squares float32, ok bool) {
	s := st.spec
	if s.Name != "momentum" || s.WeightDecay != 0 || st.l1 != 0 || st.l2 != 0 {
		return 0, false
	}
	return kernel.MomentumWithSum(values, state[0], a, b, scale, st.rate, s.Momentum)
}

// applyDecay applies l2 and weight decay, before the gradient update.
func (st *Step) applyDecay(values, gradient []float32) {
	if st.l2 != 0 {
		kernel.Axpy(st.l2, values, gradient)
	}
	if st.spec.WeightDecay != 0 {
		kernel.Scale(st.decayFactor, values)
	}
}

// applyL1 applies the proximal step for l1, after the gradient update.
func (st *Step) applyL1(values []float32, state [][]float32) {
	s := st.spec
	switch s.Name {
	case "adagrad":
		kernel.SoftThresholdAdagrad(values, state[0], st.l1, s.Epsilon)
	case "adam":
		kernel.SoftThresholdAdam(values, state[1], st.l1, s.Beta2, s.Epsilon, st.count)
	default:
		kernel.SoftThreshold(values, st.l1)
	}
}

// UpdateRows is like Update for consecutive embedding rows. Each slot of state has StateOf(dimension) values per row.
func (st *Step) UpdateRows(dimension int, values []float32, state [][]float32, gradient []float32) {
	s := st.spec
	if s.Name != rowwiseAdagrad {
		st.Update(values, state, gradient)
		return
	}
	if st.l2 != 0 || s.WeightDecay != 0 {
		st.applyDecay(values, gradient)
	}
	for i := range state[0] {
		row := values[i*dimension : (i+1)*dimension]
		g := gradient[i*dimension : (i+1)*dimension]
		sum := state[0][i] + float32(kernel.Dot(g, g)/float32(dimension))
		state[0][i] = sum
		root := float32(math.Sqrt(float64(sum))) + s.Epsilon
		kernel.Axpy(-st.rate/root, g, row)
		if st.l1 != 0 && sum != 0 {
			kernel.SoftThreshold(row, st.l1/root)
		}
	}
}
