package proc

import (
	"cmp"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state/taskid"
)

// GroupOf returns the task group of a step with the given role, or nil.
func GroupOf(step *weirv1.Step, role weirv1.Role) *weirv1.TaskGroup {
	for _, group := range step.Groups {
		if group.Role == role {
			return group
		}
	}
	return nil
}

// NumSlots returns the number of slots of a group, including spares.
func NumSlots(group *weirv1.TaskGroup) uint32 { return max(group.Count, group.Most) }

// SlotRange returns the range of the sorted tasks of a step that have the role and index of id.
func SlotRange(tasks []*weirv1.Task, id taskid.ID) (first, end int) {
	compare := func(t *weirv1.Task, id taskid.ID) int {
		return cmp.Or(cmp.Compare(t.Role, id.Role), cmp.Compare(t.Index, id.Index))
	}
	first, _ = slices.BinarySearchFunc(tasks, id, compare)
	end = first
	for end < len(tasks) && compare(tasks[end], id) == 0 {
		end++
	}
	return first, end
}

// IsCurrentSlot reports whether id refers to a slot of the step's current attempt, round and size.
func IsCurrentSlot(step *weirv1.Step, id taskid.ID) bool {
	for _, group := range step.Groups {
		if group.Role == id.Role {
			return id.Attempt == step.Attempt && id.Index < NumSlots(group) && id.Incarnation >= RoundOf(step)
		}
	}
	return false
}

// HoldsSlot reports whether a task occupies a slot of its step and is neither being replaced nor preempted.
func HoldsSlot(step *weirv1.Step, task *weirv1.Task, id taskid.ID) bool {
	return IsCurrentSlot(step, id) && !task.Leaving && !task.Preempted
}

// IsDeparting reports whether a live process no longer holds a slot.
func IsDeparting(step *weirv1.Step, task *weirv1.Task) bool {
	id, err := taskid.Parse(task.Id)
	return err != nil || !HoldsSlot(step, task, id)
}

// IsNeeded reports whether a task without a slot must keep running because the assignment still lists it: its copies
// are being transferred, or its replacement has not joined.
func IsNeeded(step *weirv1.Step, task *weirv1.Task, id taskid.ID) bool {
	return len(step.Assignment.GetCopies()) > 0 && id.Attempt == step.Attempt && !task.Preempted && IsMember(step.Assignment, task.Id)
}

// IsMember reports whether an assignment lists a task as a worker or server.
func IsMember(assignment *weirv1.Assignment, taskID string) bool {
	isTask := func(m *weirv1.Member) bool { return m.TaskId == taskID }
	return slices.ContainsFunc(assignment.Workers, isTask) || slices.ContainsFunc(assignment.Servers, isTask)
}

// HoldsResources reports whether a step has a live process that holds a slot.
func HoldsResources(step *weirv1.Step) bool {
	return slices.ContainsFunc(step.Tasks, func(task *weirv1.Task) bool { return IsLive(task) && !IsDeparting(step, task) })
}
