package model

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/weir-ml/weir/internal/kernel"
)

// weightedScores holds the scores of the negative or of the positive records of an evaluation with weights. Without
// weights, an evaluation counts in integers and needs half the memory.
type weightedScores struct {
	records    []weightedScore
	cumulative []float64 // after sort, the total weight of records[:i]
}

type weightedScore struct{ score, weight float32 }

// add ignores a record without weight.
func (s *weightedScores) add(score, weight float32) {
	if weight > 0 {
		s.records = append(s.records, weightedScore{score, weight})
	}
}

// sort must precede the methods below.
func (s *weightedScores) sort() {
	slices.SortFunc(s.records, func(a, b weightedScore) int {
		return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.weight, b.weight))
	})
	s.cumulative = append(s.cumulative[:0], 0)
	for i, r := range s.records {
		s.cumulative = append(s.cumulative, s.cumulative[i]+float64(r.weight))
	}
}

func (s *weightedScores) total() float64 { return s.cumulative[len(s.records)] }

// fractionBelow returns the fraction of the weight whose scores are below score, with ties counting half.
func (s *weightedScores) fractionBelow(score float32) float64 {
	less := sort.Search(len(s.records), func(i int) bool { return s.records[i].score >= score })
	notAbove := sort.Search(len(s.records), func(i int) bool { return s.records[i].score > score })
	return (s.cumulative[less] + s.cumulative[notAbove]) / 2 / s.total()
}

// weightedAUC is AUC for the negative and the positive records, in which a pair counts with the product of its weights.
// It sorts both. ok is false if either is empty.
func weightedAUC(sides *[2]weightedScores) (auc float64, ok bool) {
	sides[0].sort()
	sides[1].sort()
	if len(sides[0].records) == 0 || len(sides[1].records) == 0 {
		return 0, false
	}
	for _, r := range sides[1].records {
		auc += float64(float64(r.weight) * sides[0].fractionBelow(r.score))
	}
	return auc / sides[1].total(), true
}

// calibrateWeighted is calibrate with bins of equal weight. Both sides are sorted.
func calibrateWeighted(sides *[2]weightedScores) (ratio, calibrationError float64) {
	negative, positive := sides[0].records, sides[1].records
	records, total := len(negative)+len(positive), sides[0].total()+sides[1].total()
	size := float64((records+calibrationBins-1)/calibrationBins) * total / float64(records)
	var predicted, binWeight, binExcess float64
	var last, probability [1]float32
	for len(negative)+len(positive) > 0 {
		from, label := &negative, 0.0
		if len(negative) == 0 || len(positive) > 0 && positive[0].score < negative[0].score {
			from, label = &positive, 1
		}
		r := (*from)[0]
		*from = (*from)[1:]
		if binWeight >= size && r.score != last[0] {
			calibrationError += math.Abs(binExcess)
			binWeight, binExcess = 0, 0
		}
		last[0] = r.score
		kernel.Sigmoid(probability[:], last[:])
		weight, p := float64(r.weight), float64(probability[0])
		predicted += float64(weight * p)
		binWeight += weight
		binExcess += float64(weight * (p - label))
	}
	return predicted / sides[1].total(), (calibrationError + math.Abs(binExcess)) / total
}

// linearize replaces a sample by one whose plain mean has the variance of its weighted mean.
func linearize(sample, weights []float64) {
	total, mean := 0.0, 0.0
	for i, x := range sample {
		mean += float64(x * weights[i])
		total += weights[i]
	}
	mean /= total
	for i, x := range sample {
		sample[i] = float64((x-mean)*weights[i]) / total * float64(len(sample))
	}
}
