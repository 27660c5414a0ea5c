// Package multitask implements the loss and the predictions of a model with several labels. Each label is a Task with
// one output. Outputs and targets are row-major matrices with one column per task, and a NaN target is a missing label.
package multitask

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/kernel"
)

// MaxTasks is the maximum number of labels of a model.
const MaxTasks = 32

// Task is one of several labels.
type Task struct {
	Name string `json:"name"`
	// Number is set for regression. Otherwise the label is 0 or 1, and the output is the logit of 1.
	Number bool `json:"number,omitempty"`
	// The target is (label - Offset) * Scale. A binary label has the offset 0 and the scale 1.
	Offset float32 `json:"offset,omitempty"`
	Scale  float32 `json:"scale"`
	// Records is the number of training records that have the label, and Mean is its weighted mean over them.
	Records int     `json:"records"`
	Mean    float64 `json:"mean"`
}

// Tasks are the labels of a model, in the order of its outputs.
type Tasks []Task

// Names returns the names of the labels.
func (ts Tasks) Names() (names []string) {
	for _, t := range ts {
		names = append(names, t.Name)
	}
	return names
}

// String lists the labels with their kinds.
func (ts Tasks) String() string {
	names := ts.Names()
	for i, t := range ts {
		if t.Number {
			names[i] += " (number)"
		}
	}
	return "[" + strings.Join(names, ", ") + "]"
}

// Index returns the index of the named label. The empty name selects the first.
func (ts Tasks) Index(name string) (int, error) {
	i := slices.IndexFunc(ts, func(t Task) bool { return t.Name == name || name == "" })
	if i < 0 {
		return 0, fmt.Errorf("%q is not a label of the model (available: %s)", name, strings.Join(ts.Names(), ", "))
	}
	return i, nil
}

// Validate checks the invariants that the other methods rely on, since tasks may come from a file.
func (ts Tasks) Validate() error {
	if len(ts) < 2 || len(ts) > MaxTasks {
		return fmt.Errorf("a list of labels must have between 2 and %d columns, got %d", MaxTasks, len(ts))
	}
	for i, t := range ts {
		switch {
		case t.Name == "" || slices.Contains(ts[:i].Names(), t.Name):
			return fmt.Errorf("column %q is empty or listed twice", t.Name)
		case !(t.Scale > 0 && t.Scale <= math.MaxFloat32) || (!t.Number && (t.Scale != 1 || t.Offset != 0)):
			return fmt.Errorf("column %q cannot have the offset %g and the scale %g", t.Name, t.Offset, t.Scale)
		}
	}
	return nil
}

// Weights returns the factor of each task's loss. It is 1 unless byName specifies it.
func (ts Tasks) Weights(byName map[string]float32) ([]float32, error) {
	weights := slices.Repeat([]float32{1}, len(ts))
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		i, err := ts.Index(name)
		if err != nil {
			return nil, err
		}
		weights[i] = byName[name]
		if !(weights[i] >= 0 && weights[i] <= math.MaxFloat32) {
			return nil, fmt.Errorf("the weight of %q must be finite and at least 0, got %g", name, weights[i])
		}
	}
	return weights, nil
}

// Biases returns the outputs of the best constant prediction.
func (ts Tasks) Biases() []float32 {
	biases := make([]float32, len(ts))
	for i, t := range ts {
		if !t.Number { // Add-one smoothing keeps the logit of a constant label finite.
			positives := float64(t.Mean * float64(t.Records))
			biases[i] = float32((positives + 1) / (float64(t.Records) - positives + 1))
			kernel.Log(biases[i:i+1], biases[i:i+1])
		}
	}
	return biases
}

// Loss returns the sum of binary cross-entropies and squared errors over all labels that are present, and writes its
// gradient to grad, which may alias outputs. Each term is multiplied by the weights of its task and of its record.
// recordWeights may be nil.
func (ts Tasks) Loss(outputs, targets, taskWeights, recordWeights, grad []float32) (loss float64) {
	for i, target := range targets {
		task := i % len(ts)
		if target != target {
			grad[i] = 0
			continue
		}
		var term float64
		if ts[task].Number {
			difference := outputs[i] - target
			term = float64(float64(difference) * float64(difference))
			grad[i] = 2 * difference
		} else {
			term = kernel.SigmoidCrossEntropy(outputs[i:i+1], classes[int(target):][:1], grad[i:i+1])
		}
		weight := taskWeights[task]
		if recordWeights != nil {
			weight *= recordWeights[i/len(ts)]
		}
		loss += float64(float64(weight) * term)
		grad[i] *= weight
	}
	return loss
}

// classes holds each binary label at its own index.
var classes = []int32{0, 1}

// Predict writes the probability of 1 for each binary label, and each number in the units of its column. dst must not
// alias outputs.
func (ts Tasks) Predict(dst, outputs []float32) {
	kernel.Sigmoid(dst, outputs)
	for task, t := range ts {
		for i := task; t.Number && i < len(outputs); i += len(ts) {
			dst[i] = outputs[i]/t.Scale + t.Offset
		}
	}
}

// Normalize converts one record's labels to targets.
func (ts Tasks) Normalize(targets, labels []float32) error {
	for i, t := range ts {
		label := labels[i]
		targets[i] = (label - t.Offset) * t.Scale
		switch {
		case math.IsInf(float64(targets[i]), 0):
			return fmt.Errorf("label %s: the value %g is too large, and overflows float32 when it is normalized", t.Name, label)
		case !t.Number && label == label && label != 0 && label != 1:
			return fmt.Errorf("label %s: with several labels, a class must be 0 or 1, got %g; for regression, set 'predict: {%[1]s: number}' "+
				"in the split step, or derive a binary column in a transform step", t.Name, label)
		}
	}
	return nil
}

// Continue returns the tasks of a warm start on data with the tasks ts. They keep the earlier normalization.
func (ts Tasks) Continue(earlier Tasks) Tasks {
	next := slices.Clone(ts)
	for i := range next {
		next[i].Offset, next[i].Scale = earlier[i].Offset, earlier[i].Scale
	}
	return next
}
