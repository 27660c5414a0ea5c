package leaderboard

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func pick[T any](values []T, records []int) (picked []T) {
	for _, r := range records {
		picked = append(picked, values[r])
	}
	return picked
}

func TestForwardFoldsTrainOnExactlyThePast(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		times := make([]float32, fewRecords+random.IntN(200))
		for r := range times {
			times[r] = float32(random.IntN(30))
		}
		folds, end := forwardFolds(times), len(times)
		if len(folds) != minDependentFolds {
			t.Fatalf("seed %d: %d folds", seed, len(folds))
		}
		for i, f := range folds {
			if last, first := slices.Max(pick(times, f.training)), slices.Min(pick(times, f.validation)); last >= first {
				t.Fatalf("seed %d: fold %d trains until %v, and validates from %v", seed, i, last, first)
			}
			// Equal times may only lengthen a period.
			if limit := len(times) * (100 - (i+1)*periodPercent) / 100; len(f.training) > limit || len(f.training)+len(f.validation) != end {
				t.Fatalf("seed %d: fold %d divides %d records into %d and %d", seed, i, end, len(f.training), len(f.validation))
			}
			end = len(f.training)
		}
	}
}

func TestRandomFoldsKeepGroupsTogether(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		groups := make([]uint64, 60+random.IntN(100))
		for r := range groups {
			groups[r] = random.Uint64N(8 + seed)
		}
		var validated []int
		for i, f := range randomFolds(len(groups), groups) {
			held := pick(groups, f.validation)
			if slices.ContainsFunc(f.training, func(r int) bool { return slices.Contains(held, groups[r]) }) {
				t.Fatalf("seed %d: fold %d trains on a group that it validates", seed, i)
			}
			if len(held) == 0 || len(held)+len(f.training) != len(groups) {
				t.Fatalf("seed %d: fold %d divides %d records into %d and %d", seed, i, len(groups), len(f.training), len(held))
			}
			validated = append(validated, f.validation...)
		}
		slices.Sort(validated)
		if len(validated) != len(groups) || len(slices.Compact(validated)) != len(groups) {
			t.Fatalf("seed %d: the folds do not validate each record once", seed)
		}
	}
}
