// Package tpe implements the tree-structured Parzen estimator, a sampler for hyperparameter search. It fits one density
// to the best trials and another to the rest, and proposes points where the ratio of the two is high. Start with
// Candidates.
//
// It has no state, and its results have the same bits on every machine: it avoids the transcendental functions of
// package math, and converts each product before adding it, which prevents fused multiply-add.
//
// Sources: Bergstra, Bardenet, Bengio & Kégl 2011, "Algorithms for Hyper-Parameter Optimization"; and Watanabe 2023,
// "Tree-Structured Parzen Estimator", for multivariate kernels. The weights and bandwidths were chosen by experiment.
package tpe

import (
	"cmp"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// Dimension describes one coordinate of the search space.
type Dimension struct {
	// Choices is the number of values of a categorical dimension, whose coordinate is an index. It is 0 for a numeric
	// dimension, whose coordinate is between 0 and 1.
	Choices int
	// Round maps a numeric coordinate to the coordinate of the value that a trial would receive, such as an integer.
	Round func(float64) float64
}

// Point has one coordinate per dimension.
type Point []float64

const (
	// numCandidates is the number of points drawn for each suggestion. More candidates make the search greedier.
	numCandidates = 24
	// The best goodPercent of the trials, but at most maxGood, define the density from which candidates are drawn.
	goodPercent = 10
	maxGood     = 25
)

// Candidates returns points to try next, the most promising first. ranked holds the trials that have a result, best
// first. avoided holds those that failed or are still running. Counting running trials as poor (the "constant liar")
// keeps parallel trials apart. If ranked is empty, the points are drawn from the prior, and those far from avoided come first.
func Candidates(dims []Dimension, ranked, avoided []Point, key random.Key) []Point {
	numGood := min((len(ranked)*goodPercent+99)/100, maxGood)
	goodWeights := make([]float64, numGood)
	for rank := range goodWeights {
		goodWeights[rank] = 2 * float64(numGood-rank) / float64(numGood+1) // They fall linearly, and their mean is 1.
	}
	rest := slices.Concat(ranked[numGood:], avoided)
	good := newMixture(dims, ranked[:numGood], goodWeights, len(ranked))
	poor := newMixture(dims, rest, slices.Repeat([]float64{1}, len(rest)), len(ranked))

	type candidate struct {
		point    Point
		logRatio float64
	}
	candidates := make([]candidate, numCandidates)
	source := &source{key: key}
	for i := range candidates {
		p := good.sample(source)
		candidates[i] = candidate{p, good.logDensity(p) - poor.logDensity(p)}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(b.logRatio, a.logRatio) })
	points := make([]Point, len(candidates))
	for i, c := range candidates {
		points[i] = c.point
	}
	return points
}
