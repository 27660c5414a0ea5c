package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A training job of n processes starts with up to 2n entries, which report that a process is running or has joined.
// Only the last of each kind affects more than its own task, so the others must not cost O(n) (K6). The functions here
// recognize them. They never change the effect of an entry.

// startup is an entry that has changed one task of a training job, but nothing that the index derives from the run.
type startup struct {
	owner *owner
	node  string
}

func isPlaced(task *weirv1.Task) bool { return task.State == weirv1.TaskState_TASK_STATE_PLACED }

func isJoining(task *weirv1.Task) bool { return isLive(task) && task.CpuClass == "" }

// startAwaits reports whether o belongs to a training job that needs all its tasks for its first assignment, and
// pending returns true for one of them.
func (o taskRef) startAwaits(pending func(*weirv1.Task) bool) bool {
	if o.step == nil || !isTraining(o.step) || o.step.StartsShort || isAssigned(o.step) {
		return false
	}
	tasks, needed := o.step.Tasks, 0
	for _, group := range o.step.Groups {
		needed += int(group.Count)
	}
	if len(tasks) > needed {
		return false
	}
	// Searching outward from o takes O(n log n) steps for all n tasks together, in whatever order they start.
	center, _ := slotRange(tasks, o.id)
	for left, right := center-1, center; left >= 0 || right < len(tasks); left, right = left-1, right+1 {
		if left >= 0 && pending(tasks[left]) || right < len(tasks) && pending(tasks[right]) {
			return true
		}
	}
	return false
}

// noteStartup exempts the run of o from reindexing if its job still waits for a process to join. The caller has
// recorded no more than that o is running or has joined.
func (c change) noteStartup(o taskRef) {
	hasOtherEffects := slices.ContainsFunc(c.events, func(e RunEvent) bool { return e.Event.Kind != weirv1.EventKind_EVENT_KIND_TASK_STARTED })
	if hasOtherEffects || o.run.GetJob() != nil || !o.startAwaits(isJoining) {
		return
	}
	// If the entry has copied the run (K4), the index points to the tasks of the snapshot and must be rebuilt.
	if owner := c.lookup.runs[o.run.Id]; slices.Contains(owner.usageByNode[o.task.Node].tasks, o.task) {
		c.lookup.startup = startup{owner, o.task.Node}
	}
}
