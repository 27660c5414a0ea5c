package forest

import (
	"errors"

	"github.com/weir-ml/weir/internal/kernel"
)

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

// Check returns the index of the first value that yields no offset, in rows of the given width. o may be nil.
func (o *Offset) Check(rows []float32, width int) (int, error) {
	if o == nil {
		return 0, nil
	}
	for i := o.Feature; i < len(rows); i += width {
		switch x := rows[i]; {
		case x != x:
			return i, errors.New("the value is missing, but it is the model's offset, which is never imputed")
		case o.Log && x <= 0:
			return i, errors.New("the value must be greater than 0, because the model's offset is its logarithm")
		}
	}
	return 0, nil
}
