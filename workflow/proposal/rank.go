package proposal

import (
	"math"
	"slices"
	"sort"
)

// minUntied is the number of values that must differ from the most frequent one. Fewer ranks can agree by chance.
const minUntied = 20

// inSameOrder reports whether two samples order the records almost identically, or in reverse.
func inSameOrder(a, b []float64) bool {
	const minCorrelation = 0.999 // A linear predictor reaches it only with an R² of 0.998.
	correlation, _ := rankCorrelation(a, b)
	return math.Abs(correlation) >= minCorrelation
}

// rankCorrelation returns Spearman's coefficient of two samples, or 0 if they are too small, and the number of
// records that have a value in both.
func rankCorrelation(a, b []float64) (correlation float64, records int) {
	var xs, ys []float64
	for i, x := range a[:min(len(a), len(b))] {
		if y := b[i]; !math.IsNaN(x) && !math.IsNaN(y) {
			xs, ys = append(xs, x), append(ys, y)
		}
	}
	xs, xUntied := centeredRanks(xs)
	ys, yUntied := centeredRanks(ys)
	if min(xUntied, yUntied) < minUntied {
		return 0, len(xs)
	}
	var xy, xx, yy float64
	for i, x := range xs {
		xy, xx, yy = xy+x*ys[i], xx+x*x, yy+ys[i]*ys[i]
	}
	return xy / math.Sqrt(xx*yy), len(xs)
}

// centeredRanks returns the ranks of values minus their mean; ties share their average rank. It also returns how many
// values differ from the most frequent one.
func centeredRanks(values []float64) (ranks []float64, untied int) {
	sorted := slices.Sorted(slices.Values(values))
	ranks, untied = make([]float64, len(values)), len(values)
	for i, x := range values {
		first := sort.SearchFloat64s(sorted, x)
		end := sort.Search(len(sorted), func(j int) bool { return sorted[j] > x })
		ranks[i], untied = float64(first+end-len(values))/2, min(untied, len(values)-(end-first))
	}
	return ranks, untied
}
