package state

import (
	"cmp"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
)

// A training job with a range of workers needs only the minimum. The other workers are spares, which use idle capacity
// and release it immediately on demand. No slot is special: the most recently placed workers are the spares, so slots
// can have gaps and a spare can stand in for a lost worker (PR6).

// numSlots returns the number of slots of a group, including spares.
func numSlots(group *weirv1.TaskGroup) uint32 { return max(group.Count, group.Most) }

// groupOf returns the task group of a step with the given role, or nil.
func groupOf(step *weirv1.Step, role weirv1.Role) *weirv1.TaskGroup {
	for _, group := range step.Groups {
		if group.Role == role {
			return group
		}
	}
	return nil
}

// isElastic reports whether a step may have spare workers.
func isElastic(step *weirv1.Step) bool {
	workers := groupOf(step, weirv1.Role_ROLE_WORKER)
	return workers.GetMost() > workers.GetCount()
}

// slotHolders returns the live tasks that hold the slots of a role.
func slotHolders(step *weirv1.Step, role weirv1.Role) (tasks []*weirv1.Task) {
	for _, task := range step.Tasks {
		if task.Role == role && isLive(task) && !isDeparting(step, task) {
			tasks = append(tasks, task)
		}
	}
	return tasks
}

// spares returns the workers above the minimum. Late workers are chosen first, then the most recently placed.
func spares(step *weirv1.Step) []*weirv1.Task {
	if step.Gang != nil {
		return spareRanks(step)
	}
	if !isElastic(step) || !isActive(step) {
		return nil
	}
	workers := slotHolders(step, weirv1.Role_ROLE_WORKER)
	lateness := func(task *weirv1.Task) int {
		if isLate(task) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(workers, func(a, b *weirv1.Task) int {
		return cmp.Or(cmp.Compare(lateness(a), lateness(b)), a.PlacedAt.AsTime().Compare(b.PlacedAt.AsTime()))
	})
	return workers[min(len(workers), int(groupOf(step, weirv1.Role_ROLE_WORKER).Count)):]
}

// isSpare reports whether a task is a spare worker. To test many tasks of a step, call spares once instead.
func isSpare(step *weirv1.Step, task *weirv1.Task) bool { return slices.Contains(spares(step), task) }

// preemptSpare stops a spare worker, and reassigns its replicas in the same entry.
func (c change) preemptSpare(run *weirv1.Run, step *weirv1.Step, p *weirv1.Preemption) error {
	o, err := c.findTask(p.TaskId)
	if err != nil || o.step != step || !isSpare(step, o.task) {
		return nil
	}
	if step.Gang != nil {
		return c.restartResized(run, step, "because "+p.Reason)
	}
	return c.update(run, func() error {
		o.task.Preempted = true
		c.emit(run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_PREEMPTED, Step: step.Name, TaskId: o.task.Id, Pid: o.task.Pid,
			Message: cmp.Or(p.Reason, c.phrase(wording.SparePreempted, RoleName(o.id.Role), o.id.Index, o.task.Node)),
		})
		c.releasePlaced(step)
		return c.assign(run, step)
	})
}

// drainedSpares returns loss reports for the workers on drained nodes whose training jobs have enough other workers.
// They need no replacement, so the drain does not wait for capacity.
func (m *Machine) drainedSpares(run *weirv1.Run) (lost []*weirv1.TaskStatus) {
	for _, step := range run.Steps {
		if !isElastic(step) || !isActive(step) {
			continue
		}
		var drained []*weirv1.TaskStatus
		others := uint32(0)
		for _, task := range slotHolders(step, weirv1.Role_ROLE_WORKER) {
			if node := m.node(task.Node); node.GetConnected() && node.DrainedAt != nil {
				drained = append(drained, &weirv1.TaskStatus{TaskId: task.Id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: evictionExit(node)})
			} else if node.GetConnected() && task.CpuClass != "" && !isLate(task) {
				others++
			}
		}
		if others >= groupOf(step, weirv1.Role_ROLE_WORKER).Count {
			lost = append(lost, drained...)
		}
	}
	return lost
}
