// Package proc classifies the processes of a step or deployment by liveness, slot and the effect of losing
// them. Its functions see only the records that they are given. Start with Ref.
package proc

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
)

// Ref is a task together with the run and step, or the deployment, that owns it.
type Ref struct {
	ID         taskid.ID
	Task       *weirv1.Task
	Run        *weirv1.Run
	Step       *weirv1.Step
	Deployment *weirv1.Deployment
}

// IsCurrent reports whether the task is still desired: its process should run, and its results count.
func (o Ref) IsCurrent() bool {
	if !IsLive(o.Task) {
		return false
	}
	return o.Deployment != nil || (IsActive(o.Step) && (HoldsSlot(o.Step, o.Task, o.ID) || IsNeeded(o.Step, o.Task, o.ID)))
}

// Peers returns the tasks of the same deployment, or of the same attempt of the step, including this one.
func (o Ref) Peers() []*weirv1.Task {
	if o.Deployment != nil {
		return o.Deployment.Tasks
	}
	return CurrentTasks(o.Step)
}

// StartAwaits reports whether o belongs to a training job that needs all its tasks for its first assignment, and
// pending returns true for one of them.
func (o Ref) StartAwaits(pending func(*weirv1.Task) bool) bool {
	if o.Step == nil || !IsTraining(o.Step) || o.Step.StartsShort || IsAssigned(o.Step) {
		return false
	}
	tasks, needed := o.Step.Tasks, 0
	for _, group := range o.Step.Groups {
		needed += int(group.Count)
	}
	if len(tasks) > needed {
		return false
	}
	// Searching outward from o takes O(n log n) steps for all n tasks together, in whatever order they start.
	center, _ := SlotRange(tasks, o.ID)
	for left, right := center-1, center; left >= 0 || right < len(tasks); left, right = left-1, right+1 {
		if (left >= 0 && pending(tasks[left])) || (right < len(tasks) && pending(tasks[right])) {
			return true
		}
	}
	return false
}

// IsLive reports whether the task has, or is about to have, a process.
func IsLive(task *weirv1.Task) bool {
	return task.State == weirv1.TaskState_TASK_STATE_PLACED || task.State == weirv1.TaskState_TASK_STATE_RUNNING
}

// IsPlaced reports whether a task has a node but has not started.
func IsPlaced(task *weirv1.Task) bool { return task.State == weirv1.TaskState_TASK_STATE_PLACED }

// IsJoining reports whether a task is live but has not joined its job.
func IsJoining(task *weirv1.Task) bool { return IsLive(task) && task.CpuClass == "" }

// IsLate reports whether a process is marked as unresponsive.
func IsLate(task *weirv1.Task) bool { return task.GetLateSince() != nil }

// IsOfAttempt reports whether a task belongs to the given attempt of its step.
func IsOfAttempt(task *weirv1.Task, attempt uint32) bool {
	id, err := taskid.Parse(task.Id)
	return err == nil && id.Attempt == attempt
}

// HasLiveTasks reports whether any process of a run may still be running.
func HasLiveTasks(run *weirv1.Run) bool {
	return slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool { return slices.ContainsFunc(step.Tasks, IsLive) })
}

// DesiredTasks yields the tasks of a run that should be running.
func DesiredTasks(run *weirv1.Run) iter.Seq[Ref] {
	return func(yield func(Ref) bool) {
		for _, step := range run.Steps {
			for _, task := range step.Tasks {
				id, err := taskid.Parse(task.Id)
				if t := (Ref{ID: id, Task: task, Run: run, Step: step}); err == nil && t.IsCurrent() && !yield(t) {
					return
				}
			}
		}
	}
}

// CurrentTasks returns the tasks of a step's current attempt.
func CurrentTasks(step *weirv1.Step) []*weirv1.Task {
	return slices.DeleteFunc(slices.Clone(step.Tasks), func(task *weirv1.Task) bool { return !IsOfAttempt(task, step.Attempt) })
}

// SortTasks sorts tasks by role, index and incarnation.
func SortTasks(tasks []*weirv1.Task) {
	slices.SortFunc(tasks, func(a, b *weirv1.Task) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Index, b.Index), cmp.Compare(a.Incarnation, b.Incarnation))
	})
}

// FindStep returns the step of a run with the given name, or nil. run may be nil.
func FindStep(run *weirv1.Run, name string) *weirv1.Step {
	for _, step := range run.GetSteps() {
		if step.Name == name {
			return step
		}
	}
	return nil
}

// IsTraining reports whether a step is a training job, with workers and parameter servers.
func IsTraining(step *weirv1.Step) bool { return workflow.TraitsOf(step.Operator).Trains }

// IsDeploy reports whether a step creates or updates a deployment.
func IsDeploy(step *weirv1.Step) bool { return workflow.TraitsOf(step.Operator).Deploys }

// IsActive reports whether a step may have processes.
func IsActive(step *weirv1.Step) bool {
	return step.State == weirv1.StepState_STEP_STATE_QUEUED || step.State == weirv1.StepState_STEP_STATE_RUNNING
}

// IsUntouched reports whether a step has never had a process or a checkpoint.
func IsUntouched(step *weirv1.Step) bool { return len(step.Tasks) == 0 && step.Checkpoint == nil }

// IsComplete reports whether every slot of a step, except the spares, has a running process of the current attempt.
func IsComplete(step *weirv1.Step) bool {
	for _, group := range step.Groups {
		running := uint32(0)
		for _, task := range step.Tasks {
			ended := step.Gang != nil && task.State == weirv1.TaskState_TASK_STATE_ENDED // A gang member may exit before the others start.
			if task.Role == group.Role && (task.State == weirv1.TaskState_TASK_STATE_RUNNING || ended) && !IsDeparting(step, task) {
				running++
			}
		}
		if running < group.Count {
			return false
		}
	}
	return true
}

// IsElastic reports whether a step may have spare workers.
func IsElastic(step *weirv1.Step) bool {
	workers := GroupOf(step, weirv1.Role_ROLE_WORKER)
	return workers.GetMost() > workers.GetCount()
}

// IsAssigned reports whether the step has an assignment for its current attempt.
func IsAssigned(step *weirv1.Step) bool {
	if len(step.Assignment.GetServers()) == 0 {
		return false
	}
	id, err := taskid.Parse(step.Assignment.Servers[0].TaskId)
	return err == nil && id.Attempt == step.Attempt
}

// IsAssignedTraining reports whether a step is a running training job that has an assignment.
func IsAssignedTraining(step *weirv1.Step) bool {
	return step.State == weirv1.StepState_STEP_STATE_RUNNING && step.Assignment != nil && IsTraining(step)
}

// SupportsCopies reports whether all joined processes of a training job support replication. Older releases support
// neither replication nor yielding.
func SupportsCopies(step *weirv1.Step) bool {
	return !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return IsLive(t) && t.CpuClass != "" && !t.Copies })
}

// Predecessors returns the steps whose processes must have exited before step starts. An ordinary step needs only the
// outputs of its dependencies. A step that runs even after their failure may clean up their files, so it must wait.
func Predecessors(step *weirv1.Step) []string {
	if step.GetOutlivesFailure() {
		return step.Needs
	}
	return nil
}

// MaxGang limits the processes of one role in a step.
const MaxGang = 65536

// CheckGang checks that a step has at least one process, if it needs any, and that each process has a unique slot.
func CheckGang(step *weirv1.Step) error {
	roles := make(map[weirv1.Role]bool)
	processes := uint32(0)
	for _, group := range step.Groups {
		if group.GetCount() > MaxGang || group.GetMost() > MaxGang || roles[group.GetRole()] {
			return fmt.Errorf("step %s requests %d processes with role %s, which is invalid or repeats the role",
				step.Name, group.GetCount(), taskid.RoleName(group.GetRole()))
		}
		roles[group.GetRole()] = true
		processes += group.GetCount()
	}
	if processes == 0 && !IsDeploy(step) && step.Children == nil {
		return fmt.Errorf("step %s has no process to run it", step.Name)
	}
	return nil
}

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

// HasSlot reports whether index is a slot of a group.
func HasSlot(group *weirv1.TaskGroup, index uint32) bool {
	_, vacated := slices.BinarySearch(group.Vacated, index)
	return !vacated && index < NumSlots(group)+uint32(len(group.Vacated))
}

// Slots returns the indexes of the slots of a group, in ascending order.
func Slots(group *weirv1.TaskGroup) (indexes []uint32) {
	for index := range NumSlots(group) + uint32(len(group.Vacated)) {
		if HasSlot(group, index) {
			indexes = append(indexes, index)
		}
	}
	return indexes
}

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
			return id.Attempt == step.Attempt && HasSlot(group, id.Index) && id.Incarnation >= RoundOf(step)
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
