package worker

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// StandIns returns the missing replicas of a training step that a worker computes speculatively (AS5). Each replica has one
// stand-in among the workers that own none of the missing ones. Whenever it is still missing after another delay, which
// turn counts, the next worker becomes its stand-in.
func StandIns(a *weirv1.Assignment, task string, missing []uint32, turn int) (replicas []uint32) {
	isMissing := func(replica uint32) bool { _, found := slices.BinarySearch(missing, replica); return found }
	var waiting []string
	for _, w := range a.GetWorkers() {
		if len(w.GetIndices()) > 0 && (w.GetTaskId() == task || !slices.ContainsFunc(w.GetIndices(), isMissing)) {
			waiting = append(waiting, w.GetTaskId())
		}
	}
	for _, replica := range missing {
		if len(waiting) > 0 && waiting[(int(replica)+turn)%len(waiting)] == task {
			replicas = append(replicas, replica)
		}
	}
	return replicas
}
