package proposal

import (
	"math"
	"slices"
	"sort"

	"github.com/weir-ml/weir/dataloader"
)

// leaksByPresence reports whether the presence or absence of a value reveals the label: all such records have the same
// label, they are most of the records with that label, and chance cannot explain it.
func leaksByPresence(c, label dataloader.Column) bool {
	const (
		minRecords  = 10 // both with and without a value
		minCoverage = 0.8
		maxChance   = 1e-6
	)
	var labels [2]map[uint64]int // label counts of the records without a value, and with one
	var records [2]int
	labels[0], labels[1] = make(map[uint64]int), make(map[uint64]int)
	for i, outcome := range label.Sample {
		side := 0
		if i < len(c.Sample) && c.Sample[i] != 0 {
			side = 1
		}
		if outcome != 0 {
			labels[side][outcome]++
			records[side]++
		}
	}
	if min(records[0], records[1]) < minRecords {
		return false
	}
	for side := range labels {
		if len(labels[side]) != 1 {
			continue
		}
		for outcome, n := range labels[side] {
			all := float64(n + labels[1-side][outcome])
			pValue := math.Pow(all/float64(records[0]+records[1]), float64(n))
			if float64(n) >= minCoverage*all && (pValue < maxChance || float64(n) == all) {
				return true
			}
		}
	}
	return false
}

// leaksByRank reports whether a numeric column orders the records as the label does, or in reverse. That holds for a
// copy of the label and for any monotonic function of it, such as a gross price or a logarithm, even after rounding.
func leaksByRank(c, label dataloader.Column) bool {
	return inSameOrder(c.SampleNumbers, label.SampleNumbers)
}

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
	const minUntied = 20 // Fewer records can agree by chance.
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
