package shard

import (
	"fmt"
	"math/bits"

	"github.com/weir-ml/weir/internal/invariant"
)

// Subtree is a node of the fixed reduction tree. It covers the replicas [Lo, Hi).
//
// The root is [0, R). A node with several replicas splits at the largest power of two below their number, so its left
// child is a perfect binary tree. Any two nodes are nested or disjoint.
type Subtree struct{ Lo, Hi int }

func (s Subtree) String() string {
	if s.Hi == s.Lo+1 {
		return fmt.Sprintf("replica %d", s.Lo)
	}
	return fmt.Sprintf("replicas %d to %d", s.Lo, s.Hi-1)
}

func (s Subtree) numLeaves() int { return s.Hi - s.Lo }

func (s Subtree) contains(t Subtree) bool { return s.Lo <= t.Lo && t.Hi <= s.Hi }

// Split returns the halves of a node with at least two replicas.
func (s Subtree) Split() (left, right Subtree) {
	middle := s.Lo + 1<<(bits.Len(uint(s.numLeaves()-1))-1)
	return Subtree{s.Lo, middle}, Subtree{middle, s.Hi}
}

// IsNode reports whether s is a node of the tree over this number of replicas.
func (s Subtree) IsNode(replicas int) bool {
	if s.Lo < 0 || s.Lo >= s.Hi || s.Hi > replicas {
		return false
	}
	node := Subtree{0, replicas}
	for node != s {
		left, right := node.Split()
		switch {
		case left.contains(s):
			node = left
		case right.contains(s):
			node = right
		default:
			return false
		}
	}
	return true
}

// Cover returns, in ascending order, the fewest subtrees that cover the replicas for which owned returns true. A worker
// sums each of these subtrees locally and pushes it once.
func Cover(replicas int, owned func(replica int) bool) []Subtree {
	var cover []Subtree
	// visit reports whether the whole node is owned. If not, it has appended the owned parts.
	var visit func(s Subtree) bool
	visit = func(s Subtree) bool {
		if s.numLeaves() == 1 {
			return owned(s.Lo)
		}
		left, right := s.Split()
		startLen := len(cover)
		wholeLeft := visit(left)
		if wholeLeft {
			cover = append(cover, left)
		}
		wholeRight := visit(right)
		if wholeLeft && wholeRight {
			cover = cover[:startLen]
			return true
		}
		if wholeRight {
			cover = append(cover, right)
		}
		return false
	}
	if root := (Subtree{0, replicas}); visit(root) {
		cover = append(cover, root)
	}
	return cover
}

// Fold sums a subtree in its fixed order. find returns the value of a node if it is available; otherwise the children
// are folded and combined with add, which may reuse its first argument. find must succeed for every leaf that is
// reached.
func Fold[T any](s Subtree, find func(Subtree) (T, bool), add func(left, right T) T) T {
	if sum, ok := find(s); ok {
		return sum
	}
	invariant.Check(s.numLeaves() != 1, "C1") // No replica is missing.
	left, right := s.Split()
	// Only the shape of the tree affects the result, not the order of these calls.
	sum := Fold(left, find, add)
	return add(sum, Fold(right, find, add))
}
