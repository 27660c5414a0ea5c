package dataloader

import (
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel/random"
	"pgregory.net/rapid"
)

// Every record of an epoch is used exactly once, for any number of records, replicas and batch size.
func TestEveryRecordOncePerEpoch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := Plan{
			Records:  rapid.IntRange(1, 3000).Draw(t, "records"),
			Replicas: rapid.IntRange(1, 9).Draw(t, "replicas"),
			Batch:    rapid.IntRange(1, 100).Draw(t, "batch"),
			Epochs:   3,
			Seed:     rapid.Uint64().Draw(t, "seed"),
			Chunk:    rapid.IntRange(0, 4).Draw(t, "chunk"),
		}
		useCount := make([]int, p.Records)
		var records []int
		for step := range p.Steps() {
			minSize, maxSize, count := math.MaxInt, 0, 0
			for replica := range p.Replicas {
				records = p.Draw(records, step, replica)
				for _, r := range records {
					useCount[r]++
				}
				minSize, maxSize, count = min(minSize, len(records)), max(maxSize, len(records)), count+len(records)
			}
			if count != p.Count(step) || count == 0 || maxSize > p.Batch || maxSize-minSize > 1 {
				t.Fatalf("step %d: %d records, Count returns %d; replicas have %d to %d", step, count, p.Count(step), minSize, maxSize)
			}
			if last := step+1 == p.Steps() || p.Epoch(step+1) != p.Epoch(step); !last {
				continue
			}
			for r, n := range useCount {
				if n != p.Epoch(step)+1 {
					t.Fatalf("epoch %d: record %d was used %d times in all", p.Epoch(step), r, n)
				}
			}
		}
		if got := p.Epoch(p.Steps() - 1); got != p.Epochs-1 {
			t.Fatalf("the last step is in epoch %d of %d", got, p.Epochs)
		}
	})
}

// A shuffle window consists of whole chunks from all over the data.
func TestWindowsAreMadeOfChunks(t *testing.T) {
	const chunk, windows = 4, 5
	p := Plan{Records: windows*windowChunks*chunk + 3, Replicas: 1, Batch: windowChunks * chunk, Epochs: 2, Seed: 1, Chunk: chunk}
	for step := range p.Steps() {
		if p.Count(step) < p.Batch {
			continue // the remainder after the last full window
		}
		indexes := p.Draw(nil, step, 0)
		if slices.IsSorted(indexes) {
			t.Errorf("step %d is not shuffled", step)
		}
		slices.Sort(indexes)
		for i, r := range indexes {
			if r%chunk != i%chunk || r-r%chunk != indexes[i-i%chunk] {
				t.Fatalf("step %d has record %d, but not all of its chunk", step, r)
			}
		}
		if spread := indexes[len(indexes)-1] - indexes[0]; spread < p.Records*9/10 {
			t.Errorf("step %d has its records from %d to %d", step, indexes[0], indexes[len(indexes)-1])
		}
	}
}

// The records that a replica draws affect a run's result, so these values must never change.
func TestDrawIsPinned(t *testing.T) {
	p := Plan{Records: 1000, Replicas: 4, Batch: 3, Epochs: 2, Seed: 7}
	for _, c := range []struct {
		step    uint64
		replica int
		want    [3]int
	}{{0, 0, [3]int{633, 889, 865}}, {0, 3, [3]int{826, 625, 951}}, {100, 1, [3]int{220, 400, 661}}} {
		if got := p.Draw(nil, c.step, c.replica); [3]int(got) != c.want {
			t.Errorf("step %d, replica %d: %v, want %v", c.step, c.replica, got, c.want)
		}
	}
}

// All permutations of a few records are about equally likely. This is the hardest case for a Feistel network.
func TestPermutationsAreUniform(t *testing.T) {
	for n, orders := range map[int]int{2: 2, 3: 6, 4: 24, 5: 120} {
		const expectedCount = 50
		seen := make(map[[5]int]int, orders)
		for key := range orders * expectedCount {
			p := newPermutation(n, random.Key{Seed: 1, Purpose: random.Shuffle, Stream: uint64(key)})
			var order [5]int
			for i := range n {
				order[i] = p.at(i)
			}
			seen[order]++
		}
		chiSquared := 0.0
		for _, count := range seen {
			d := float64(count - expectedCount)
			chiSquared += d * d / expectedCount
		}
		chiSquared += float64(orders-len(seen)) * expectedCount
		// Mean and deviation of chi-squared with orders-1 degrees of freedom; the draws are fixed, so this cannot flake.
		if degreesOfFreedom := float64(orders - 1); chiSquared > degreesOfFreedom+5*math.Sqrt(2*degreesOfFreedom) {
			t.Errorf("%d records: %d of %d orders, chi-squared %.0f", n, len(seen), orders, chiSquared)
		}
	}
}

func BenchmarkDraw(b *testing.B) {
	p := Plan{Records: 1_000_000, Replicas: 4, Batch: 32, Epochs: 1, Seed: 1}
	var records []int
	b.ReportAllocs()
	for b.Loop() {
		records = p.Draw(records, 3, 2)
	}
}
