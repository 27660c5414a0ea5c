package series

import (
	"encoding/json"
	"math"
)

// Annotation is a line of a command's metrics that describes earlier lines, and adds no point:
//
//	{"about": {"saved": {"val_loss": 0.4}, "other_weights": ["loss"], "series": {"acc": ["train/acc", "val/acc"]}}}
type Annotation struct {
	// Saved has the values of the model that the command has saved. A value that is not finite is nil.
	Saved map[string]*float64 `json:"saved"`
	// OtherWeights names the metrics that were never logged with the weights of that model, or all if there are several.
	OtherWeights []string `json:"other_weights"`
	// Series has the separate metrics of each tag that several TensorBoard writers share.
	Series map[string][]string `json:"series"`
}

// ParseAnnotation returns the annotation in a line, or nil if the line is not one.
func ParseAnnotation(line []byte) *Annotation {
	var fields struct {
		About *Annotation `json:"about"`
	}
	if json.Unmarshal(nonFiniteToNull(line), &fields) != nil {
		return nil
	}
	return fields.About
}

// Extremes holds the lowest and the highest finite value of a curve. The zero value has no values.
type Extremes struct {
	lowest, highest float64
	hasValue        bool
}

// Add includes the values that are finite.
func (e *Extremes) Add(values ...float64) {
	for _, value := range values {
		switch {
		case math.IsNaN(value) || math.IsInf(value, 0):
		case e.hasValue:
			e.lowest, e.highest = min(e.lowest, value), max(e.highest, value)
		default:
			*e = Extremes{value, value, true}
		}
	}
}

// Bounds returns the extremes, or NaN if there is no finite value.
func (e *Extremes) Bounds() (lowest, highest float64) {
	if !e.hasValue {
		return math.NaN(), math.NaN()
	}
	return e.lowest, e.highest
}
