package worker

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

func TestNarrowedKeysYieldTheSameRows(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	keys := make([]uint64, 5000)
	for i := range keys {
		keys[i] = 7 * uint64(i)
	}
	for numReplicas := 1; numReplicas <= 3; numReplicas++ {
		whole, narrowed := newPrefetcher(keys, 2), &prefetcher{dimension: 2, narrowed: &stepKeys{dataset: keys}}
		var want, got []*replica
		for range numReplicas {
			want, got = append(want, new(replica)), append(got, new(replica))
		}
		for step := range 50 {
			for i := range want {
				ids := make([]uint32, random.IntN(400))
				for j := range ids {
					ids[j] = random.Uint32N(1 + random.Uint32N(uint32(len(keys))))
				}
				want[i].next.batch.Categories, got[i].next.batch.Categories = ids, slices.Clone(ids)
				for _, id := range ids[:len(ids)*(step%2)] {
					got[i].next.keys = append(got[i].next.keys, keys[id])
				}
			}
			whole.index(want)
			narrowed.index(got)
			if !slices.Equal(narrowed.all, whole.all) || !slices.Equal(narrowed.needed[0].Keys, whole.needed[0].Keys) {
				t.Fatalf("%d replicas, step %d: the pulled rows differ", numReplicas, step)
			}
			for i := range want {
				got[i].next.keys = nil
				g, w := got[i].next, want[i].next
				g.ids, w.ids = nil, nil
				if !reflect.DeepEqual(g, w) {
					t.Fatalf("%d replicas, step %d: the batch of replica %d differs", numReplicas, step, i)
				}
			}
		}
	}
}
