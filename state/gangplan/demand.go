// Package gangplan derives from a step what it asks of the scheduler: the gangs that wait for nodes, the slots that may
// stay empty, and the processes that could move or be given up. Start with WaitingGangs.
package gangplan

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow"
)

// This file classifies the empty slots of a step by urgency: slots that the step needs to make any progress, slots that
// restore its minimum size, and spares (PR7).

// Demand is a set of slots that are filled together or not at all.
type Demand struct {
	Kind  schedule.Kind
	Slots []schedule.Task
}

// demandsOf classifies the empty slots of a step. A stalled training job requests only the minimum that would unblock
// it, because it would hold any further resources idle while it waits (QU5).
func demandsOf(step *weirv1.Step, slots []schedule.Task) []Demand {
	if len(slots) == 0 || step.Yield != nil {
		return nil
	}
	if !proc.IsTraining(step) {
		return []Demand{{schedule.Start, slots}}
	}
	kind := schedule.Start
	if proc.HoldsResources(step) {
		kind = schedule.Stalled
	}
	if !ToleratesEmptySlots(step) {
		if needed, _ := SplitSlots(slots, shortfall(step, proc.IsLive)); len(needed) > 0 {
			return []Demand{{kind, needed}}
		}
		return nil // A job gets no spares before it has started.
	}
	if needed, _ := SplitSlots(slots, MinToProgress(step, proc.IsLive)); len(needed) > 0 {
		return []Demand{{kind, needed}}
	}
	return SingleDemands(step, slots, proc.IsLive)
}

// SingleDemands returns one demand per slot for a training job that is progressing. isStaying reports whether the job can
// rely on a process. Spares are requested only when no repair is needed.
func SingleDemands(step *weirv1.Step, slots []schedule.Task, isStaying func(*weirv1.Task) bool) (demands []Demand) {
	repairs, rest := SplitSlots(slots, shortfall(step, isStaying))
	for _, slot := range repairs {
		demands = append(demands, Demand{schedule.Repair, []schedule.Task{slot}})
	}
	for _, slot := range rest {
		if len(repairs) == 0 && proc.IsAssigned(step) {
			demands = append(demands, Demand{schedule.Spare, []schedule.Task{slot}})
		}
	}
	return demands
}

// ToleratesEmptySlots reports whether a training job can progress while some of its slots are empty.
func ToleratesEmptySlots(step *weirv1.Step) bool {
	if proc.IsAssigned(step) {
		return len(step.Assignment.Copies) > 0 && proc.SupportsCopies(step)
	}
	return step.StartsShort && proc.SupportsCopies(step)
}

// CanStartShort reports whether a training job that may start below its minimum size has enough running processes.
func CanStartShort(step *weirv1.Step) bool {
	if !step.StartsShort {
		return false
	}
	missing := MinToProgress(step, func(task *weirv1.Task) bool { return task.State == weirv1.TaskState_TASK_STATE_RUNNING })
	return missing[weirv1.Role_ROLE_WORKER] <= 0 && missing[weirv1.Role_ROLE_PS] <= 0
}

// SplitSlots returns the first needed[role] slots of each role, and the rest.
func SplitSlots(slots []schedule.Task, needed map[weirv1.Role]int) (selected, rest []schedule.Task) {
	counted := make(map[weirv1.Role]int)
	for _, slot := range slots {
		counted[slot.Role]++
		if counted[slot.Role] <= needed[slot.Role] {
			selected = append(selected, slot)
		} else {
			rest = append(rest, slot)
		}
	}
	return selected, rest
}

// remainingTasks returns the slot holders of a role for which stays returns true.
func remainingTasks(step *weirv1.Step, role weirv1.Role, stays func(*weirv1.Task) bool) []*weirv1.Task {
	return slices.DeleteFunc(SlotHolders(step, role), func(task *weirv1.Task) bool { return !stays(task) })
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

// HasMinSize reports whether a step has its minimum size with only the tasks that stay.
func HasMinSize(step *weirv1.Step, stays func(*weirv1.Task) bool) bool {
	return len(shortfall(step, stays)) == 0
}

// MinToProgress returns, by role, how many more processes a training job needs to make progress.
func MinToProgress(step *weirv1.Step, stays func(*weirv1.Task) bool) map[weirv1.Role]int {
	workers := remainingTasks(step, weirv1.Role_ROLE_WORKER, stays)
	servers := remainingTasks(step, weirv1.Role_ROLE_PS, stays)
	lacking := map[weirv1.Role]int{weirv1.Role_ROLE_WORKER: topology.MinWorkers(step) - len(workers)}
	hosts := slices.DeleteFunc(workers, func(task *weirv1.Task) bool { return !topology.IsServer(step, task) })
	if !proc.IsAssigned(step) || !HasAllPartitions(step, slices.Concat(servers, hosts)) {
		lacking[weirv1.Role_ROLE_PS] = MinServers(step) - len(servers)
	}
	return lacking
}

// HasAllPartitions reports whether servers together hold a copy of every partition.
func HasAllPartitions(step *weirv1.Step, servers []*weirv1.Task) bool {
	return !topology.HasLostPartition(training.GangOf(step.Assignment).Partitions, topology.ServersOf(step, topology.Roster{Servers: servers}))
}

// MinServers returns the fewest servers that can hold a job's checkpoint in half their memory. Without a checkpoint the
// size of the state is unknown, so all servers are needed (PR8).
func MinServers(step *weirv1.Step) int {
	group := proc.GroupOf(step, weirv1.Role_ROLE_PS)
	all, half := uint64(group.GetCount()), group.GetResources().GetMemoryBytes()/2
	switch {
	case step.Checkpoint == nil:
		return int(all)
	case half == 0:
		return int(min(all, 1))
	}
	return int(min(all, step.Checkpoint.RawBytes/half+1))
}

// GangsFor converts demands to scheduler gangs. The first gang gets key, unless it is a spare. The others get key as a
// prefix.
func GangsFor(run *weirv1.Run, step *weirv1.Step, key string, demands []Demand) (gangs []schedule.Gang) {
	if len(demands) == 0 {
		return nil
	}
	gang := schedule.Gang{
		Peers: LiveLocations(step.Tasks), Numerics: run.Numerics, Edition: edition.Edition(run.Edition),
		Where: schedule.WhereOf(step), Team: access.TeamName(run.Team),
		Avoid: append(proc.AvoidedNodes(step), proc.NodesWithExcludedGPUs(run, step)...),
	}
	if proc.IsTraining(step) {
		gang.SpreadGroup = run.Id + "/" + step.Name
		gang.Homes, gang.Share = homesOf(step)
	}
	for i, d := range demands {
		gang.Key, gang.Kind = key, d.Kind
		gang.Tasks, gang.Where = WithSelectors(step, d.Slots, schedule.WhereOf(step))
		if i > 0 || d.Kind == schedule.Spare {
			id, _ := taskid.Parse(d.Slots[0].TaskID) // The id was formatted from a taskid.ID.
			gang.Key = fmt.Sprintf("%s/%s-%d", key, taskid.RoleName(id.Role), id.Index)
		}
		gangs = append(gangs, gang)
	}
	return gangs
}

// WithSelectors returns the tasks of a gang with the placement settings of their groups. It also returns the gang's node
// selector, which extends the argument where. If all tasks have the same role, that role's selector becomes part of the
// gang's selector.
func WithSelectors(step *weirv1.Step, slots []schedule.Task, where []*weirv1.Where) ([]schedule.Task, []*weirv1.Where) {
	if !workflow.PlacesServers(step) {
		return slots, where
	}
	tasks := slices.Clone(slots)
	isMixed := slices.ContainsFunc(tasks, func(task schedule.Task) bool { return task.Role != tasks[0].Role })
	for i := range tasks {
		group := proc.GroupOf(step, tasks[i].Role)
		tasks[i].Spread = group.GetSpread()
		if isMixed {
			tasks[i].Where = group.GetWhere()
		} else if i == 0 {
			where = slices.Concat(where, group.GetWhere())
		}
	}
	return tasks, where
}

// SelectorOf returns the node selector for the processes of a step that have the given role.
func SelectorOf(step *weirv1.Step, role weirv1.Role) []*weirv1.Where {
	return slices.Concat(schedule.WhereOf(step), proc.GroupOf(step, role).GetWhere())
}
