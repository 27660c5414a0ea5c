package route

import (
	"cmp"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Holders returns the processes of a pool that keep a model loaded, in order of preference. There is one per replica. A
// deployment with zero replicas gets one, which loads the model on demand.
func Holders(name string, replicas int, processes []*weirv1.ServingProcess) []*weirv1.ServingProcess {
	ranked := Ranked(name, processes)
	return ranked[:min(max(replicas, 1), len(ranked))]
}

// Ranked orders all processes by their preference for a model (RT2): first to spread it over as many nodes as possible,
// and then by rendezvous hashing. Adding or removing a process therefore moves only that process's models, and a
// replacement process inherits its predecessor's.
func Ranked(name string, processes []*weirv1.ServingProcess) []*weirv1.ServingProcess {
	type candidate struct {
		process *weirv1.ServingProcess
		round   int // number of higher-ranked processes on the same node
		weight  uint64
	}
	candidates := make([]candidate, len(processes))
	key := make([]byte, 0, 128)
	for i, process := range processes {
		key = append(append(append(key[:0], name...), 0), taskSlot(process.GetTaskId())...)
		candidates[i] = candidate{process: process, weight: xxhash.Sum64(key)}
	}
	best := func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.round, b.round), cmp.Compare(b.weight, a.weight), strings.Compare(a.process.GetTaskId(), b.process.GetTaskId()))
	}
	slices.SortFunc(candidates, best)
	for i := range candidates {
		for _, before := range candidates[:i] {
			if before.process.GetNode() == candidates[i].process.GetNode() {
				candidates[i].round++
			}
		}
	}
	slices.SortFunc(candidates, best)
	ranked := make([]*weirv1.ServingProcess, len(candidates))
	for i, c := range candidates {
		ranked[i] = c.process
	}
	return ranked
}

// taskSlot returns a task id without its incarnation number.
func taskSlot(taskID string) string {
	if i := strings.LastIndexByte(taskID, '/'); i >= 0 {
		return taskID[:i]
	}
	return taskID
}
