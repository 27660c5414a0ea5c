package route

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// MaxShards limits the shards of a deployment. A request can need a lookup in each of them.
const MaxShards = 256

// Slot returns the position of a serving task in its pool, which its replacements keep. In a version with n shards, the
// task holds shard Slot mod n.
func Slot(taskID string) int {
	slot := taskSlot(taskID)
	index, _ := strconv.Atoi(slot[strings.LastIndexByte(slot, '/')+1:]) // The state generates the ids.
	return index
}

// Order orders the processes of a pool like Ranked. However, the processes of a sharded pool are ordered by slot, so that
// the first processes hold every shard.
func Order(name string, pool *weirv1.Pool) []*weirv1.ServingProcess {
	if !pool.GetSharded() {
		return Ranked(name, pool.GetProcesses())
	}
	return slices.SortedFunc(slices.Values(pool.Processes), func(a, b *weirv1.ServingProcess) int {
		return cmp.Compare(Slot(a.TaskId), Slot(b.TaskId))
	})
}

// HoldersIn is like Holders, but for the processes of a pool. In a sharded pool no process stands in for a missing process,
// because the substitute would hold another shard.
func HoldersIn(name string, count int, pool *weirv1.Pool) []*weirv1.ServingProcess {
	if !pool.GetSharded() {
		return Holders(name, count, pool.GetProcesses())
	}
	return slices.DeleteFunc(Order(name, pool), func(p *weirv1.ServingProcess) bool { return Slot(p.TaskId) >= count })
}
