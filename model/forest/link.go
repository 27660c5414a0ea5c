package forest

import (
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
)

// Link is the function that turns raw scores into predictions. The numbers are part of the serialization.
type Link uint8

// The link functions. All but Softmax and Sorted apply to each output separately.
const (
	Identity     Link = iota
	Sigmoid           // the probability of the second class or, with several outputs, of each class against the rest
	Softmax           // the probability of each class
	Exp               // e^x, for Poisson, gamma and Tweedie regression
	Softplus          // ln(1 + e^x)
	SignedSquare      // x·|x|, for a model of the label's square root
	Sorted            // the raw scores in ascending order, so that predicted quantiles do not cross
	numLinks
)

// ApplyLink turns raw scores, Outputs per row, into predictions, in place. Exponentials have the precision of float32,
// because they come from package kernel, which computes the same bits on every CPU.
func (f *Forest) ApplyLink(scores []float64) {
	if f.LinkScale != 0 {
		for i := range scores {
			scores[i] *= f.LinkScale
		}
	}
	switch f.Link {
	case Identity:
		return
	case SignedSquare:
		for i, x := range scores {
			scores[i] = x * math.Abs(x)
		}
		return
	case Sorted:
		for row := range slices.Chunk(scores, f.Outputs()) {
			slices.Sort(row)
		}
		return
	}
	y := make([]float32, len(scores))
	for i, x := range scores {
		if f.Link == Softplus {
			x = -math.Abs(x)
		}
		y[i] = float32(x)
	}
	switch f.Link {
	case Sigmoid:
		kernel.Sigmoid(y, y)
	case Softmax:
		kernel.Softmax(y, y, len(y)/f.Outputs(), f.Outputs())
	default:
		kernel.Exp(y, y)
	}
	for i := range scores {
		if f.Link == Softplus {
			scores[i] = max(scores[i], 0) + log1p(y[i])
		} else {
			scores[i] = float64(y[i])
		}
	}
}

// log1p returns ln(1+x) for x in [0, 1]. It corrects for the rounding of 1+x (Goldberg 1991, theorem 4).
func log1p(x float32) float64 {
	sum := 1 + x
	if sum == 1 {
		return float64(x)
	}
	log := []float32{sum}
	kernel.Log(log, log)
	return float64(log[0]) * float64(x) / float64(sum-1)
}
