package dataloader

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// For any sizes, an epoch uses every record once, groups are contiguous, and each step can be computed independently.
func TestGroupsStayTogether(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		n, values := 1+rng.IntN(300), 1+rng.IntN(40)
		table := &Table{records: n, numCategories: 2, keys: make([]uint64, values), categories: make([]uint32, 2*n)}
		for i := range table.categories {
			table.categories[i] = uint32(rng.IntN(values))
		}
		if seed%2 == 1 { // the same records, in the layout for list categories
			for i := range 2*n + 1 {
				table.bagOffsets = append(table.bagOffsets, uint32(i))
			}
		}
		groups := table.GroupBy(1)
		plan := Plan{Records: n, Replicas: 1 + rng.IntN(4), Batch: 1 + rng.IntN(30), Epochs: 3, Seed: seed, InOrder: seed%5 == 0}
		var epochs [3][]int
		for step := range plan.Steps() {
			for replica := range plan.Replicas {
				records := groups.Draw(plan, nil, step, replica)
				if redrawn := table.GroupBy(1).Draw(plan, nil, step, replica); !slices.Equal(records, redrawn) {
					t.Fatalf("seed %d: step %d has records %v, but %v when computed independently", seed, step, records, redrawn)
				}
				epochs[plan.Epoch(step)] = append(epochs[plan.Epoch(step)], records...)
			}
		}
		for epoch, records := range epochs {
			finished := make(map[uint32]bool) // groups that the epoch has finished
			last := table.categories[2*records[0]+1]
			for _, r := range records {
				group := table.categories[2*r+1]
				if group != last {
					finished[last], last = true, group
				}
				if finished[group] {
					t.Fatalf("seed %d: epoch %d returns to group %d: %v", seed, epoch, group, records)
				}
			}
			slices.Sort(records)
			for i, r := range records {
				if i != r || len(records) != n {
					t.Fatalf("seed %d: epoch %d has %d records, with record %d at position %d", seed, epoch, len(records), r, i)
				}
			}
		}
	}
}
