package model

import (
	"math"
	"slices"
	"testing"
)

// A record of weight n has the effect of n copies, with every loss.
func TestWeightsActLikeCopies(t *testing.T) {
	forEachLoss(t, func(t *testing.T, l *Loss, classes int) {
		m, b, _ := lossFixture(t, l, classes)
		copies := Batch{}
		for r := range b.Rows {
			b.Weights, b.Groups = append(b.Weights, float32(r%5)), append(b.Groups, uint64(r/6)<<40)
			for range r % 5 {
				copies.Rows, copies.Features, copies.Groups = copies.Rows+1, append(copies.Features, b.Features[r]), append(copies.Groups, b.Groups[r])
				if classes == 0 {
					copies.Targets = append(copies.Targets, b.Targets[r])
				} else {
					copies.Labels = append(copies.Labels, b.Labels[r])
				}
			}
		}
		params := make([]float32, m.NumParameters())
		for i := range params {
			params[i] = 0.3 * float32(i+1)
		}
		got, want := make([]float32, len(params)), make([]float32, len(params))
		loss, wantLoss := m.Gradient(NewWorkspace(), params, b, got), m.Gradient(NewWorkspace(), params, copies, want)
		isClose := func(x, y float32) bool { return math.Abs(float64(x-y)) < 1e-4 }
		if !isClose(float32(loss), float32(wantLoss)) || !slices.EqualFunc(got, want, isClose) {
			t.Errorf("got loss %g and gradient %v, want %g and %v", loss, got, wantLoss, want)
		}
	})
}

func TestRankingComparesWithinGroups(t *testing.T) {
	m, b, outputs := lossFixture(t, ranking, 2)
	for _, label := range b.Labels {
		b.Groups = append(b.Groups, uint64(label)<<40)
	}
	if loss := m.evalLoss(ranking, NewWorkspace(), b, outputs, outputs); loss != 0 {
		t.Errorf("no group has both classes, but the loss is %g", loss)
	}
}

func TestClassFrequenciesFollowWeights(t *testing.T) {
	s := Schema{ClassRecords: []int{90, 10}, ClassWeights: []float64{9, 27}}
	if got := s.ClassFrequencies(); !slices.Equal(got, []float64{25, 75}) {
		t.Errorf("got %v, want [25 75]", got)
	}
}
