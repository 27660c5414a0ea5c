package dataloader_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/dataloader"
)

// A job with skips has the batches of one without, less those steps and records.
func TestSkipsMoveNoOtherRecord(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		full := dataloader.Plan{Records: 1 + random.IntN(50), Replicas: 1 + random.IntN(3), Batch: 1 + random.IntN(4), Epochs: 1 + random.IntN(3), Seed: seed}
		skipped := dataloader.SkippedRecord{Record: 1 + random.IntN(full.Records), After: random.Uint64N(full.Steps())}
		plan, isSkipped := full, make(map[uint64]bool)
		plan.Skips = &dataloader.Skips{Records: []dataloader.SkippedRecord{skipped}}
		for range 3 {
			first := 1 + random.Uint64N(full.Steps())
			plan.Skips.AddSteps(dataloader.StepRange{First: first, Last: first + 1})
			isSkipped[first], isSkipped[first+1] = true, true
		}
		step := uint64(0)
		for original := range full.Steps() {
			if isSkipped[original+1] {
				continue
			}
			count := 0
			for replica := range plan.Replicas {
				want := slices.DeleteFunc(full.Draw(nil, original, replica), func(i int) bool { return i+1 == skipped.Record && original >= skipped.After })
				if got := plan.Draw(nil, step, replica); !slices.Equal(got, want) {
					t.Fatalf("seed %d, step %d: got %v, want %v", seed, step, got, want)
				}
				count += len(want)
			}
			if plan.Count(step) != count || plan.Epoch(step) != full.Epoch(original) {
				t.Fatalf("seed %d, step %d: %d records in epoch %d, want %d in %d", seed, step, plan.Count(step), plan.Epoch(step), count, full.Epoch(original))
			}
			step++
		}
		if plan.Steps() != step {
			t.Fatalf("seed %d: %d steps, want %d", seed, plan.Steps(), step)
		}
	}
}

func TestRecordStaysSkippedIfEarlierStepsAreSkippedToo(t *testing.T) {
	plan := dataloader.Plan{Records: 10, Replicas: 1, Batch: 1, Epochs: 1, InOrder: true, Skips: new(dataloader.Skips)}
	plan.Skips.AddSteps(dataloader.StepRange{First: 1, Last: 1})
	plan.Skips.AddRecord(8, 6)
	plan.Skips.AddRecord(8, 8)
	plan.Skips.AddSteps(dataloader.StepRange{First: 3, Last: 5})
	var got []int
	for step := range plan.Steps() {
		got = append(got, plan.Draw(nil, step, 0)...)
	}
	if want := []int{1, 5, 6, 8, 9}; !slices.Equal(got, want) || len(plan.Skips.Records) != 1 {
		t.Errorf("got the records %v without %v, want %v", got, plan.Skips.Records, want)
	}
}
