package worker

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestBlockKeysAreNumberedInOrder(t *testing.T) {
	numbering := new(blockKeys) // Its buffers carry over.
	rapid.Check(t, func(t *rapid.T) {
		var replicas []*replica
		var used []uint64
		for _, keys := range rapid.SliceOfN(rapid.SliceOf(rapid.Uint64()), 1, 4).Draw(t, "keys") {
			r := &replica{next: loadedBatch{keys: keys}}
			for i, key := range keys {
				if rapid.Bool().Draw(t, "is kept") { // A list may be truncated.
					r.next.batch.Categories, used = append(r.next.batch.Categories, uint32(i)), append(used, key)
				}
			}
			replicas = append(replicas, r)
		}
		keys := numbering.renumber(replicas)
		var got []uint64
		for _, r := range replicas {
			for _, index := range r.next.batch.Categories {
				got = append(got, keys[index])
			}
		}
		if !slices.Equal(got, used) || !slices.Equal(keys, slices.Compact(slices.Sorted(slices.Values(used)))) {
			t.Fatalf("the batches have %v among %v, want %v", got, keys, used)
		}
	})
}
