package forest

import "github.com/weir-ml/weir/internal/kernel"

// Offset is a term of the raw score that is not learned: the value of a feature, or its logarithm. With the link Exp, the
// latter makes the prediction proportional to the feature, such as the duration of an insurance policy.
type Offset struct {
	Feature int
	Log     bool
}

// Of returns the term for a value of the feature. It is not finite if the value is missing or has no logarithm.
func (o *Offset) Of(value float32) float64 {
	term := []float32{value}
	if o.Log {
		kernel.Log(term, term)
	}
	return float64(term[0])
}
