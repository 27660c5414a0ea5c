package codec

import (
	"math"

	"github.com/weir-ml/weir/model/sparse"
)

// topKRatio is the sparsity of TopK, which sends one value in every topKRatio.
const topKRatio = 100

// topKCount returns how many of n values TopK sends.
func topKCount(n int) int { return (n + topKRatio - 1) / topKRatio }

// Sparsifier prepares gradients for TopK with error feedback: the values that it drops are added to the next gradient,
// so they are delayed but not lost. Source: Lin et al. 2018, "Deep Gradient Compression", without its momentum
// correction.
type Sparsifier struct{ histogram []uint32 }

// Sparsify adds residual to values, keeps as many of the largest magnitudes as TopK sends, and moves the rest to
// residual. The slices have equal length. Magnitudes are compared by their upper 16 bits, and the first value wins a
// tie.
func (s *Sparsifier) Sparsify(values, residual []float32) {
	const buckets = 1 << 15
	s.histogram = sparse.Resize(s.histogram, buckets)
	clear(s.histogram)
	for i := range values {
		values[i] += residual[i]
		s.histogram[magnitude(values[i])]++
	}
	remaining := uint32(topKCount(len(values)))
	threshold := buckets - 1
	for ; threshold > 0 && s.histogram[threshold] <= remaining; threshold-- {
		remaining -= s.histogram[threshold]
	}
	for i, x := range values {
		m := magnitude(x)
		if m > threshold {
			residual[i] = 0
			continue
		}
		if m == threshold && remaining > 0 {
			remaining--
			residual[i] = 0
			continue
		}
		values[i] = 0
		residual[i] = x
	}
}

// magnitude returns the upper 16 bits of x without the sign. It is monotonic in |x|, and NaN is largest.
func magnitude(x float32) int { return int(math.Float32bits(x) << 1 >> 17) }

// gatherNonzero sets e to the nonzero values and their indices.
func (e *Encoded) gatherNonzero(values []float32) {
	n := 0
	for i, x := range values {
		if x != 0 && n < len(e.Indices) {
			e.Indices[n] = uint32(i)
			e.Scales[n] = x
			n++
		}
	}
	clear(e.Indices[n:])
	clear(e.Scales[n:])
}

// scatter clears dst and adds the encoded values to it. It ignores indices that are out of range.
func (e *Encoded) scatter(dst []float32) {
	clear(dst)
	for i, index := range e.Indices {
		if int(index) < len(dst) {
			dst[index] += e.Scales[i]
		}
	}
}
