package stats

import (
	"cmp"
	"slices"
	"sort"
)

// WeightedScores holds the scores of the negative or of the positive records of an evaluation with weights. Without
// weights, an evaluation counts in integers and needs half the memory.
type WeightedScores struct {
	records    []weightedScore
	cumulative []float64 // after sort, the total weight of records[:i]
}

type weightedScore struct{ score, weight float32 }

// Add ignores a record without weight.
func (s *WeightedScores) Add(score, weight float32) {
	if weight > 0 {
		s.records = append(s.records, weightedScore{score, weight})
	}
}

// sort must precede Total and FractionBelow. WeightedAUC calls it.
func (s *WeightedScores) sort() {
	slices.SortFunc(s.records, func(a, b weightedScore) int {
		return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.weight, b.weight))
	})
	s.cumulative = append(s.cumulative[:0], 0)
	for i, r := range s.records {
		s.cumulative = append(s.cumulative, s.cumulative[i]+float64(r.weight))
	}
}

// Len returns the number of records.
func (s *WeightedScores) Len() int { return len(s.records) }

// Total returns the weight of all records.
func (s *WeightedScores) Total() float64 { return s.cumulative[len(s.records)] }

// FractionBelow returns the fraction of the weight whose scores are below score, with ties counting half.
func (s *WeightedScores) FractionBelow(score float32) float64 {
	less := sort.Search(len(s.records), func(i int) bool { return s.records[i].score >= score })
	notAbove := sort.Search(len(s.records), func(i int) bool { return s.records[i].score > score })
	return (s.cumulative[less] + s.cumulative[notAbove]) / 2 / s.Total()
}

// WeightedAUC is AUC for the negative and the positive records, in which a pair counts with the product of its weights.
// It sorts both. ok is false if either is empty.
func WeightedAUC(sides *[2]WeightedScores) (auc float64, ok bool) {
	sides[0].sort()
	sides[1].sort()
	if len(sides[0].records) == 0 || len(sides[1].records) == 0 {
		return 0, false
	}
	for _, r := range sides[1].records {
		auc += float64(float64(r.weight) * sides[0].FractionBelow(r.score))
	}
	return auc / sides[1].Total(), true
}
