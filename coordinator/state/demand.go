package state

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/training"
)

// This file classifies the empty slots of a step by urgency: those that it needs to make any progress, those that
// restore its minimum size, and spares (PR7).

// demand is a set of slots that are filled together or not at all.
type demand struct {
	kind  schedule.Kind
	slots []schedule.Task
}

// demandsOf classifies the empty slots of a step. A stalled training job requests only the minimum that would unblock
// it, because it would hold any further resources idle while it waits (QU5).
func demandsOf(step *weirv1.Step, slots []schedule.Task) []demand {
	if len(slots) == 0 || step.Yield != nil {
		return nil
	}
	if !isTraining(step) {
		return []demand{{schedule.Start, slots}}
	}
	kind := schedule.Start
	if holdsResources(step) {
		kind = schedule.Stalled
	}
	if !toleratesEmptySlots(step) {
		if needed, _ := splitSlots(slots, shortfall(step, isLive)); len(needed) > 0 {
			return []demand{{kind, needed}}
		}
		return nil // A job gets no spares before it has started.
	}
	if needed, _ := splitSlots(slots, minToProgress(step, isLive)); len(needed) > 0 {
		return []demand{{kind, needed}}
	}
	return singleDemands(step, slots, isLive)
}

// singleDemands returns one demand per slot for a training job that is progressing. isStaying reports which processes
// it can rely on. Spares are requested only once no repair is needed.
func singleDemands(step *weirv1.Step, slots []schedule.Task, isStaying func(*weirv1.Task) bool) (demands []demand) {
	repairs, rest := splitSlots(slots, shortfall(step, isStaying))
	for _, slot := range repairs {
		demands = append(demands, demand{schedule.Repair, []schedule.Task{slot}})
	}
	for _, slot := range rest {
		if len(repairs) == 0 && isAssigned(step) {
			demands = append(demands, demand{schedule.Spare, []schedule.Task{slot}})
		}
	}
	return demands
}

// toleratesEmptySlots reports whether a training job can progress while some of its slots are empty.
func toleratesEmptySlots(step *weirv1.Step) bool {
	if isAssigned(step) {
		return len(step.Assignment.Copies) > 0 && supportsCopies(step)
	}
	return step.StartsShort && supportsCopies(step)
}

// canStartShort reports whether a training job that may start below its minimum size has enough running processes.
func canStartShort(step *weirv1.Step) bool {
	if !step.StartsShort {
		return false
	}
	missing := minToProgress(step, func(task *weirv1.Task) bool { return task.State == weirv1.TaskState_TASK_STATE_RUNNING })
	return missing[weirv1.Role_ROLE_WORKER] <= 0 && missing[weirv1.Role_ROLE_PS] <= 0
}

// splitSlots returns the first needed[role] slots of each role, and the rest.
func splitSlots(slots []schedule.Task, needed map[weirv1.Role]int) (selected, rest []schedule.Task) {
	counted := make(map[weirv1.Role]int)
	for _, slot := range slots {
		if counted[slot.Role]++; counted[slot.Role] <= needed[slot.Role] {
			selected = append(selected, slot)
		} else {
			rest = append(rest, slot)
		}
	}
	return selected, rest
}

// remainingTasks returns the slot holders of a role for which stays returns true.
func remainingTasks(step *weirv1.Step, role weirv1.Role, stays func(*weirv1.Task) bool) []*weirv1.Task {
	return slices.DeleteFunc(slotHolders(step, role), func(task *weirv1.Task) bool { return !stays(task) })
}

// shortfall returns, by role, how many processes a step lacks to reach its minimum size.
func shortfall(step *weirv1.Step, stays func(*weirv1.Task) bool) map[weirv1.Role]int {
	lacking := make(map[weirv1.Role]int)
	for _, group := range step.Groups {
		if n := int(group.Count) - len(remainingTasks(step, group.Role, stays)); n > 0 {
			lacking[group.Role] = n
		}
	}
	return lacking
}

func hasMinSize(step *weirv1.Step, stays func(*weirv1.Task) bool) bool {
	return len(shortfall(step, stays)) == 0
}

// minToProgress returns, by role, how many more processes a training job needs to make progress.
func minToProgress(step *weirv1.Step, stays func(*weirv1.Task) bool) map[weirv1.Role]int {
	workers, servers := remainingTasks(step, weirv1.Role_ROLE_WORKER, stays), remainingTasks(step, weirv1.Role_ROLE_PS, stays)
	lacking := map[weirv1.Role]int{weirv1.Role_ROLE_WORKER: 1 - len(workers)}
	if !isAssigned(step) || !hasAllPartitions(step, servers) {
		lacking[weirv1.Role_ROLE_PS] = minServers(step) - len(servers)
	}
	return lacking
}

// hasAllPartitions reports whether servers together hold a copy of every partition.
func hasAllPartitions(step *weirv1.Step, servers []*weirv1.Task) bool {
	return !hasLostPartition(training.GangOf(step.Assignment).Partitions, serversOf(step, roster{servers: servers}))
}

// minServers returns the fewest servers that can hold a job's checkpoint in half their memory. Without a checkpoint the
// size of the state is unknown, so all servers are needed (PR8).
func minServers(step *weirv1.Step) int {
	group := groupOf(step, weirv1.Role_ROLE_PS)
	all, half := uint64(group.GetCount()), group.GetResources().GetMemoryBytes()/2
	switch {
	case step.Checkpoint == nil:
		return int(all)
	case half == 0:
		return int(min(all, 1))
	}
	return int(min(all, step.Checkpoint.RawBytes/half+1))
}

// gangsFor converts demands to scheduler gangs. The first gang gets key, unless it is a spare. The others get key as a
// prefix.
func gangsFor(run *weirv1.Run, step *weirv1.Step, key string, demands []demand) (gangs []schedule.Gang) {
	if len(demands) == 0 {
		return nil
	}
	gang := newGang(run, step, nil)
	if isTraining(step) {
		gang.SpreadGroup = run.Id + "/" + step.Name
	}
	for i, d := range demands {
		gang.Key, gang.Kind, gang.Tasks = key, d.kind, d.slots
		if i > 0 || d.kind == schedule.Spare {
			id, _ := ParseTaskID(d.slots[0].TaskID) // The id was formatted from a TaskID.
			gang.Key = fmt.Sprintf("%s/%s-%d", key, RoleName(id.Role), id.Index)
		}
		gangs = append(gangs, gang)
	}
	return gangs
}
