package dataloader

import "math"

// moments computes the running mean and sum of squared deviations of a column, in record order (Welford 1962). The
// product is rounded explicitly to prevent the compiler from fusing it with the addition (rule N1).
type moments struct {
	mean, squares float64
	missing       int // number of missing values, which are excluded
}

// add adds the nth value, counting from 1.
func (m *moments) add(v, n float64) {
	d := v - m.mean
	m.mean += d / n
	m.squares += float64(d * (v - m.mean))
}

// standardize returns the offset and scale that give n values mean 0 and deviation 1. A constant column maps to 0.
func (m *moments) standardize(n float64) (offset, scale float32) {
	scale = float32(1 / math.Sqrt(m.squares/n))
	if m.squares <= 0 || math.IsInf(float64(scale), 0) {
		scale = 1
	}
	return float32(m.mean), scale
}
