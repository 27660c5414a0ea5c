package worker

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/weir-ml/weir/model"
)

func TestNarrowedKeysYieldTheSameRows(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	keys := make([]uint64, 5000)
	for i := range keys {
		keys[i] = 7 * uint64(i)
	}
	m, err := model.New(model.Spec{Factors: 1}, model.Schema{Categories: []string{"city"}, Classes: []string{"no", "yes"}})
	if err != nil {
		t.Fatal(err)
	}
	for numReplicas := 1; numReplicas <= 3; numReplicas++ {
		whole, narrowed := newPrefetcher(m, nil), newPrefetcher(m, nil)
		whole.useKeys(keys)
		narrowed.narrowed = &stepKeys{dataset: keys}
		var want, got []*replica
		for range numReplicas {
			want, got = append(want, new(replica)), append(got, new(replica))
			want[len(want)-1].allocateRows(1)
			got[len(got)-1].allocateRows(1)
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
				g.ids, w.ids, g.tables[0].ids, w.tables[0].ids = nil, nil, nil, nil
				if !reflect.DeepEqual(g, w) {
					t.Fatalf("%d replicas, step %d: the batch of replica %d differs", numReplicas, step, i)
				}
			}
		}
	}
}
