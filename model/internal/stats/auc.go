// Package stats computes the statistics by which models are evaluated and compared: AUC, calibration and confidence
// intervals. Its results are the same on every CPU.
package stats

import (
	"cmp"
	"math/bits"
	"slices"
)

// AUC returns the fraction of negative-positive pairs in which the positive record has the higher score, with ties
// counting half (Mann & Whitney 1947). It sorts both slices. Pairs are counted in integers, so the result does not
// depend on the order of equal scores.
func AUC(negative, positive []float32) float64 {
	slices.Sort(negative)
	slices.Sort(positive)
	var twiceOrdered wideCount // twice the number of correctly ordered pairs
	numLess, numLessOrEqual := 0, 0
	for _, score := range positive {
		for numLess < len(negative) && negative[numLess] < score {
			numLess++
		}
		for numLessOrEqual < len(negative) && negative[numLessOrEqual] <= score {
			numLessOrEqual++
		}
		twiceOrdered.add(uint64(numLess) + uint64(numLessOrEqual))
	}
	return twiceOrdered.float() / 2 / float64(len(negative)) / float64(len(positive))
}

// wideCount is a 128-bit counter. The pairs of about six billion records overflow 64 bits.
type wideCount struct{ high, low uint64 }

func (c *wideCount) add(n uint64) {
	var carry uint64
	c.low, carry = bits.Add64(c.low, n, 0)
	c.high += carry
}

func (c *wideCount) float() float64 { return float64(float64(c.high)*(1<<64)) + float64(c.low) }

// GroupedScore is the score of a record within its group.
type GroupedScore struct {
	Group  uint64
	Class  int32
	Score  float32
	Weight float32
}

// GroupAUC returns the mean AUC of the groups that have both classes, weighted by size (GAUC, Zhou et al. 2018). It
// sorts records.
func GroupAUC(records []GroupedScore, isWeighted bool) (mean float64, ok bool) {
	aucs, sizes := AUCsByGroup(records, isWeighted)
	total := 0.0
	for i, auc := range aucs {
		mean += float64(auc * sizes[i])
		total += sizes[i]
	}
	if total == 0 {
		return 0, false
	}
	return mean / total, true
}

// AUCsByGroup returns the AUC and the total weight of each group that has both classes, by ascending group. It sorts
// records.
func AUCsByGroup(records []GroupedScore, isWeighted bool) (aucs, sizes []float64) {
	slices.SortFunc(records, func(a, b GroupedScore) int { return cmp.Compare(a.Group, b.Group) })
	var scores [2][]float32
	var weighted [2]WeightedScores
	for start := 0; start < len(records); {
		for class := range scores {
			scores[class], weighted[class].records = scores[class][:0], weighted[class].records[:0]
		}
		for group := records[start].Group; start < len(records) && records[start].Group == group; start++ {
			r := records[start]
			if isWeighted {
				weighted[r.Class].Add(r.Score, r.Weight)
			} else {
				scores[r.Class] = append(scores[r.Class], r.Score)
			}
		}
		if auc, ok := WeightedAUC(&weighted); ok {
			aucs, sizes = append(aucs, auc), append(sizes, weighted[0].Total()+weighted[1].Total())
		} else if len(scores[0]) > 0 && len(scores[1]) > 0 {
			aucs = append(aucs, AUC(scores[0], scores[1]))
			sizes = append(sizes, float64(len(scores[0])+len(scores[1])))
		}
	}
	return aucs, sizes
}

// FractionBelow returns the fraction of the sorted scores that are below score, with ties counting half.
func FractionBelow(scores []float32, score float32) float64 {
	less, _ := slices.BinarySearch(scores, score)
	notAbove := less
	if less < len(scores) && scores[less] == score {
		notAbove, _ = slices.BinarySearchFunc(scores, score, func(x, score float32) int {
			if x > score {
				return 1
			}
			return -1
		})
	}
	return float64(less+notAbove) / 2 / float64(len(scores))
}

// IsSamePartition reports whether two lists of keys put the same records together.
func IsSamePartition(a, b []uint64) bool {
	firstA, firstB := make(map[uint64]int), make(map[uint64]int) // 1-based
	for i := range a {
		if firstA[a[i]] != firstB[b[i]] {
			return false
		}
		if firstA[a[i]] == 0 {
			firstA[a[i]], firstB[b[i]] = i+1, i+1
		}
	}
	return true
}
