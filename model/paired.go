package model

import (
	"fmt"

	"github.com/weir-ml/weir/model/internal/stats"
)

// CompareMeans returns the weighted mean of the paired differences between two models, with Student's interval. It
// overwrites differences.
func CompareMeans(differences, weights []float64, confidence float64) (c Comparison, err error) {
	if len(differences) < minCompared {
		return c, fmt.Errorf("%d records or groups are too few to compare models; at least %d are required", len(differences), minCompared)
	}
	total := 0.0
	for i, weight := range weights {
		c.Difference += float64(weight * differences[i])
		total += weight
	}
	c.Difference /= total
	stats.Linearize(differences, weights)
	deviation, degreesOfFreedom, err := stats.StandardError([][]float64{differences})
	margin := float64(stats.StudentQuantile(confidence, degreesOfFreedom) * deviation)
	c.Low, c.High = c.Difference-margin, c.Difference+margin
	return c, err
}
