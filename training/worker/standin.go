package worker

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training/shard"
)

// StandIns returns the subtrees of a training step that a worker computes speculatively (AS5). It uses the same subtrees
// that the owners of the missing replicas push, as given by pushesOf, because only equal subtrees can be compared (C2).
// Each subtree has one stand-in among the workers that own no missing replica. If the subtree is still missing after
// another delay, the next worker becomes its stand-in. turn counts these delays.
func StandIns(a *weirv1.Assignment, task string, missing []uint32, turn int, pushesOf func(owned []uint32) []shard.Subtree) (mine []shard.Subtree) {
	isMissing := func(replica uint32) bool { _, found := slices.BinarySearch(missing, replica); return found }
	var waiting []string
	var late []shard.Subtree
	for _, w := range a.GetWorkers() {
		isLate := slices.ContainsFunc(w.GetIndices(), isMissing)
		if isLate {
			late = append(late, pushesOf(w.GetIndices())...)
		}
		if len(w.GetIndices()) > 0 && (w.GetTaskId() == task || !isLate) {
			waiting = append(waiting, w.GetTaskId())
		}
	}
	for _, s := range late {
		position := s.Lo / (s.Hi - s.Lo) // Neighbors of one size get different stand-ins.
		if len(waiting) > 0 && waiting[(position+turn)%len(waiting)] == task && slices.ContainsFunc(Leaves(s), isMissing) {
			mine = append(mine, s)
		}
	}
	return mine
}

// Leaves returns the replicas of a subtree.
func Leaves(s shard.Subtree) (replicas []uint32) {
	for replica := s.Lo; replica < s.Hi; replica++ {
		replicas = append(replicas, uint32(replica))
	}
	return replicas
}
