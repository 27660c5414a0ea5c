package gangplan

import (
	"cmp"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
)

// This file keeps a training job evenly distributed over its nodes while its processes change (QU10).

// homesOf returns the nodes of a running training job, and how many workers each should have before the job takes a
// further node. A lost worker counts until it is replaced, so a lost node is replaced by a new one if possible. share is
// 0 if the job has no processes.
func homesOf(step *weirv1.Step) (homes []string, share int) {
	group := proc.GroupOf(step, weirv1.Role_ROLE_WORKER)
	if group == nil || !proc.HoldsResources(step) {
		return nil, 0
	}
	// Workers with devices do not prefer the servers' nodes, because that would fragment the devices of additional nodes.
	followsServers := group.Resources.GetGpus() == 0 && len(group.Resources.GetDevices()) == 0
	workers := make(map[string]int)
	for _, task := range step.Tasks {
		isWorker := task.Role == weirv1.Role_ROLE_WORKER
		if isWorker || followsServers {
			homes = append(homes, task.Node)
		}
		if isWorker && !task.Leaving && proc.HasSlot(group, task.Index) {
			workers[task.Node]++
			share = max(share, workers[task.Node])
		}
	}
	slices.Sort(homes)
	numNodes := max(len(workers), 1)
	return slices.Compact(homes), max(share, (int(proc.NumSlots(group))+numNodes-1)/numNodes)
}

// VacatedAfter returns TaskGroup.vacated for a group that is about to have numSlots slots. Growth refills the lowest
// vacated slots. A scale-down first vacates the slots without a working process, and then the highest slot on the node
// with the most working processes. Slot 0 always stays.
func VacatedAfter(step *weirv1.Step, group *weirv1.TaskGroup, numSlots uint32) []uint32 {
	slots := proc.Slots(group)
	if added := int(numSlots) - len(slots); added >= 0 {
		return slices.Clone(group.Vacated[min(added, len(group.Vacated)):])
	}
	position := make(map[uint32]int) // each working process's position on its node, from 1
	onNode := make(map[string]int)
	for _, task := range SlotHolders(step, group.Role) {
		if !proc.IsLate(task) {
			onNode[task.Node]++
			position[task.Index] = onNode[task.Node]
		}
	}
	slices.SortStableFunc(slots[1:], func(a, b uint32) int {
		return cmp.Compare(cmp.Or(position[a], proc.MaxGang+1), cmp.Or(position[b], proc.MaxGang+1))
	})
	kept := slots[:numSlots]
	slices.Sort(kept)
	var vacated []uint32
	for index := range kept[len(kept)-1] {
		if _, found := slices.BinarySearch(kept, index); !found {
			vacated = append(vacated, index)
		}
	}
	return vacated
}
