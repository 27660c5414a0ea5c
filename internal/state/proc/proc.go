// Package proc answers questions about the processes of a step or deployment: which are live, which slot they hold, and
// what the loss of one means. Its functions see only the records that they are given. Start with Ref.
package proc

import (
	"cmp"
	"iter"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state/taskid"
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
	return o.Deployment != nil || IsActive(o.Step) && (HoldsSlot(o.Step, o.Task, o.ID) || IsNeeded(o.Step, o.Task, o.ID))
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
		if left >= 0 && pending(tasks[left]) || right < len(tasks) && pending(tasks[right]) {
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
