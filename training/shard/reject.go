package shard

import "slices"

// Rejects reports whether some partition would return ErrNotFinite for a whole gradient with the given row gradients, so
// that a worker can look for the cause first. It misses rows whose squares overflow only in their sum.
func Rejects(gradient []float32, numAverages, partitions int, rows []float32) bool {
	for p := range partitions {
		first, end := Range(len(gradient), partitions, p)
		if !isFinite(squaredNorm(0, gradient[first:end], AveragesIn(first, end, len(gradient), numAverages), nil)) {
			return true
		}
	}
	return !isFinite(squaredNorm(0, rows, 0, nil)) && slices.ContainsFunc(rows, func(x float32) bool { return !isFinite(float64(float32(x * x))) })
}
