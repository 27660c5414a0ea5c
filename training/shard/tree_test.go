package shard

import (
	"fmt"
	"slices"
	"testing"
)

// nodes returns all nodes of the tree over a number of replicas.
func nodes(replicas int) []Subtree {
	list := []Subtree{{0, replicas}}
	for i := 0; i < len(list); i++ {
		if list[i].numLeaves() > 1 {
			left, right := list[i].Split()
			list = append(list, left, right)
		}
	}
	return list
}

func TestTreeSplitsAtLargestPowerOfTwo(t *testing.T) {
	for replicas, want := range map[int]string{
		1: "[{0 1}]",
		2: "[{0 2} {0 1} {1 2}]",
		3: "[{0 3} {0 2} {2 3} {0 1} {1 2}]",
		6: "[{0 6} {0 4} {4 6} {0 2} {2 4} {4 5} {5 6} {0 1} {1 2} {2 3} {3 4}]",
	} {
		// Bypass Subtree.String to compare the bare numbers.
		type node struct{ Lo, Hi int }
		var got []node
		for _, s := range nodes(replicas) {
			got = append(got, node(s))
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%d replicas: %v, want %s", replicas, got, want)
		}
	}
}

func TestNodesAreNestedOrDisjoint(t *testing.T) {
	for replicas := 1; replicas <= 40; replicas++ {
		tree := nodes(replicas)
		for lo := -1; lo <= replicas+1; lo++ {
			for hi := -1; hi <= replicas+1; hi++ {
				s := Subtree{lo, hi}
				if got, want := s.IsNode(replicas), slices.Contains(tree, s); got != want {
					t.Fatalf("[%d, %d) of %d replicas: node %v, want %v", lo, hi, replicas, got, want)
				}
			}
		}
		for _, a := range tree {
			for _, b := range tree {
				if !a.contains(b) && !b.contains(a) && a.Lo < b.Hi && b.Lo < a.Hi {
					t.Fatalf("%v and %v of %d overlap", a, b, replicas)
				}
			}
		}
	}
}

func TestCoverIsExactAndShortest(t *testing.T) {
	for replicas := 1; replicas <= 12; replicas++ {
		tree := nodes(replicas)
		for set := range 1 << replicas {
			owned := func(r int) bool { return set>>r&1 == 1 }
			cover := Cover(replicas, owned)
			covered, last := 0, 0
			for _, s := range cover {
				if !slices.Contains(tree, s) || s.Lo < last {
					t.Fatalf("set %b of %d: cover %v", set, replicas, cover)
				}
				last = s.Hi
				for r := s.Lo; r < s.Hi; r++ {
					covered |= 1 << r
				}
			}
			if covered != set {
				t.Fatalf("set %b of %d: cover %v", set, replicas, cover)
			}
			// The cover is minimal if no fully owned node strictly contains one of its nodes.
			for _, node := range tree {
				fullyOwned := (1<<node.Hi-1)&^(1<<node.Lo-1)&^set == 0
				for _, s := range cover {
					if fullyOwned && node != s && node.contains(s) {
						t.Fatalf("set %b of %d: %v could be one %v", set, replicas, cover, node)
					}
				}
			}
		}
	}
}

func TestRangesAreContiguousAndAligned(t *testing.T) {
	for _, n := range []int{0, 1, 5, 16, 95, 96, 97, 650, 2410, 1 << 20} {
		for _, partitions := range []int{1, 2, 6, 7} {
			next := 0
			for p := range partitions {
				first, end := Range(n, partitions, p)
				if first != next || end < first {
					t.Fatalf("%d parameters, partition %d of %d: [%d, %d) after %d", n, p, partitions, first, end, next)
				}
				if n >= partitions*alignment && first%alignment != 0 {
					t.Fatalf("%d parameters, partition %d of %d begins at %d", n, p, partitions, first)
				}
				next = end
			}
			if next != n {
				t.Fatalf("%d partitions end at %d of %d", partitions, next, n)
			}
		}
	}
}
