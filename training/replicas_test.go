package training

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/training/shard"
)

func TestDivideReplicas(t *testing.T) {
	for _, test := range []struct {
		replicas    int
		nodes, want string
	}{
		{8, "a a b b", "[[0 1] [2 3] [4 5] [6 7]]"},
		{8, "a b a b", "[[0 1] [4 5] [2 3] [6 7]]"},
		{6, "a a b b", "[[0 1] [2 3] [4] [5]]"},
		{8, "a a a b b b", "[[0 1] [2] [3] [4 5] [6] [7]]"},
		{14, "a b c d", "[[0 1 2 3] [4 5 6 7] [8 9 10 11] [12 13]]"},
	} {
		if got := fmt.Sprint(DivideReplicas(test.replicas, strings.Fields(test.nodes))); got != test.want {
			t.Errorf("%d replicas on %s: got %s, want %s", test.replicas, test.nodes, got, test.want)
		}
	}
}

func TestAdoptReplicas(t *testing.T) {
	owned := [][]uint32{{0, 1, 2, 3}, {4, 5, 6, 7}, {8, 9, 10, 11}}
	AdoptReplicas(16, []string{"a", "a", "b"}, owned)
	if got, want := fmt.Sprint(owned), "[[0 1 2 3 14 15] [4 5 6 7] [8 9 10 11 12 13]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func numSubtrees(replicas int, owned [][]uint32) (n int) {
	for _, list := range owned {
		n += len(shard.Cover(replicas, func(r int) bool { return slices.Contains(list, uint32(r)) }))
	}
	return n
}

// Every replica has one owner, and the slowest worker has no more than in an even division, also after a loss.
func TestReplicasStayBalanced(t *testing.T) {
	check := func(replicas int, nodes []string, owned [][]uint32, limit int) {
		t.Helper()
		all := slices.Sorted(slices.Values(slices.Concat(owned...)))
		isInvalid := func(list []uint32) bool { return len(list) == 0 || len(list) > limit || !slices.IsSorted(list) }
		if len(all) != replicas || len(slices.Compact(all)) != replicas || int(all[replicas-1]) != replicas-1 || slices.ContainsFunc(owned, isInvalid) {
			t.Fatalf("%d replicas on %v: %v", replicas, nodes, owned)
		}
	}
	for replicas := 2; replicas <= 64; replicas++ {
		for workers := 2; workers <= replicas; workers++ {
			for perNode := 1; perNode <= 4; perNode++ {
				nodes, even := make([]string, workers), make([][]uint32, workers)
				for w := range nodes {
					nodes[w] = fmt.Sprint(w / perNode)
					for r := w * replicas / workers; r < (w+1)*replicas/workers; r++ {
						even[w] = append(even[w], uint32(r))
					}
				}
				byNode := func(owned [][]uint32) (merged [][]uint32) {
					for lists := range slices.Chunk(owned, perNode) {
						merged = append(merged, slices.Concat(lists...))
					}
					return merged
				}
				owned := DivideReplicas(replicas, nodes)
				check(replicas, nodes, owned, (replicas+workers-1)/workers)
				if got, most := numSubtrees(replicas, byNode(owned)), numSubtrees(replicas, byNode(even)); got > most {
					t.Errorf("%d replicas on %d workers, %d per node: %d subtrees, but %d if divided evenly", replicas, workers, perNode, got, most)
				}
				lost := replicas % workers
				nodes, owned = slices.Delete(nodes, lost, lost+1), slices.Delete(owned, lost, lost+1)
				AdoptReplicas(replicas, nodes, owned)
				check(replicas, nodes, owned, (replicas+workers-2)/(workers-1))
			}
		}
	}
}
