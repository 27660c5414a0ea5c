package drift

import (
	"math"
	"slices"
)

const (
	// PredictionName stands for all predictions of a model in reports and settings, as it does in the request log.
	PredictionName = "weir_prediction"
	// MaxPredictions bounds the classes or labels whose predictions have a baseline.
	MaxPredictions = 32
	// KnownBin and UnknownBin are the bins of a column of Outputs.Unknown.
	KnownBin, UnknownBin = 0, 1
	// MinUnknownGrowth is the growth in the share of unknown values that counts as drift. A few new values are normal, and
	// a smaller share is harmless.
	MinUnknownGrowth = 0.05
	// minHeldOut is the number of held-out records below which they are ignored, since no difference would be significant.
	minHeldOut = 30
	// rounding is the relative error by which a served prediction may differ from the same prediction in the baseline,
	// which was computed on another machine and in another batch.
	rounding = 4e-6
)

// Outputs is the baseline of what a model returns for the records of its input baseline.
type Outputs struct {
	// Predictions has a column for each class or label, in the model's order.
	Predictions []Column `json:"predictions"`
	// Unknown has a column for each of the model's categories, in its order. It counts the values that the model has no
	// parameters for, because they were absent or too rare in training.
	Unknown []Column `json:"unknown,omitempty"`
}

// Scored is what a model returned for a sample of records.
type Scored struct {
	// Predictions has the values of each class or label.
	Predictions [][]float32
	// Values counts the values of each category, and Unknown counts the values that the model does not know.
	Values, Unknown []int
}

// NewOutputs returns the baseline of a model with the given classes or labels, and categories. It uses both training and
// held-out records, because a model that overfits treats them differently, and outputs that resemble either sample are
// not drift. heldOut may be empty.
func NewOutputs(predictions, categories []string, training, heldOut Scored) *Outputs {
	if len(heldOut.Predictions) == 0 || len(heldOut.Predictions[0]) < minHeldOut {
		heldOut = Scored{}
	}
	o := new(Outputs)
	for i, values := range training.Predictions[:min(len(training.Predictions), MaxPredictions)] {
		c := Column{Name: predictions[i], Edges: predictionEdges(values)}
		c.Counts = c.count(values)
		if heldOut.Predictions != nil {
			c.HeldOut = c.count(heldOut.Predictions[i])
		}
		o.Predictions = append(o.Predictions, c)
	}
	for i, values := range training.Values {
		unknown := training.Unknown[i]
		if heldOut.Values != nil && heldOut.Unknown[i]*max(values, 1) > unknown*heldOut.Values[i] { // Only growth is drift.
			values, unknown = heldOut.Values[i], heldOut.Unknown[i]
		}
		counts := []uint64{KnownBin: uint64(values - unknown), UnknownBin: uint64(unknown), 0}
		o.Unknown = append(o.Unknown, Column{Name: categories[i], Edges: []float32{0}, Counts: counts})
	}
	return o
}

// predictionEdges is binEdges with a margin, so that rounding does not move a frequent prediction to the next bin.
func predictionEdges(values []float32) []float32 {
	values = slices.DeleteFunc(slices.Sorted(slices.Values(values)), func(x float32) bool { return !(math.Abs(float64(x)) < math.MaxFloat32/2) })
	if len(values) == 0 {
		return nil
	}
	edges := binEdges(values)
	for i, edge := range edges {
		margin := float32(rounding * max(edge, -edge))
		if i == 0 {
			margin = -margin
		}
		edges[i] += margin
	}
	return slices.Compact(edges)
}

func (c *Column) count(values []float32) []uint64 {
	counted := Column{Edges: c.Edges, Counts: make([]uint64, len(c.Edges)+2)}
	for _, x := range values {
		counted.Counts[counted.NumberBin(x)]++
	}
	return counted.Counts
}
