package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// simultaneousWindow is the time within which the losses of a replicated job count as one, as after a node failure.
const simultaneousWindow = time.Second

// applyCopyReport lists a copy that has caught up, or removes a lost one (B4). A report counts only under the
// partition's current fence: the primary's promise to publish nothing that the new copy lacks holds only for that set
// of copies. A primary reports itself as lost if it was promoted without a state from which it may continue.
func (c change) applyCopyReport(report *weirv1.CopyReport) error {
	run, step, err := c.findTraining(report.GetTraining())
	if err != nil {
		return err
	}
	a := step.Assignment
	if !isActive(step) || !isAssigned(step) || a.Lineage != report.Lineage || int(report.Partition) >= len(a.Copies) {
		return fmt.Errorf("%w: partition %d of %s has no copies in lineage %d", ErrStale, report.Partition, report.Training, report.Lineage)
	}
	current := training.GangOf(a).Partitions
	copies := &current[report.Partition]
	if copies.Fence != training.FenceOf(report.Fence) || !copies.Has(report.TaskId) || report.Lost == "" && copies.Joining != report.TaskId {
		return fmt.Errorf("%w: the copies of partition %d of %s have changed", ErrStale, report.Partition, report.Training)
	}
	inChain := copies.Primary()
	if copies.Joining == report.TaskId {
		copies.Joining = ""
	}
	copies.Listed = slices.DeleteFunc(slices.Clone(copies.Listed), func(task string) bool { return task == report.TaskId })
	if report.Lost == "" {
		copies.Listed, copies.Inherited = append(copies.Listed, report.TaskId), wire.Fence{} // The report proves that the primary was able to continue.
	} else if o, err := c.findTask(report.TaskId); err == nil {
		o.task.Full = o.task.Full || report.Full
	}
	if len(copies.Listed) == 0 {
		return c.update(run, func() error { return c.rollBack(run, step) })
	}
	return c.update(run, func() error {
		if err := c.planAssignment(run, step, current); err != nil || step.Assignment != a {
			return err
		}
		copies.Fence = wire.Fence{Incarnation: c.state.Incarnation, Index: c.index}
		if copies.Primary() != inChain {
			copies.Promoted = copies.Fence
		}
		step.Assignment = amendAssignment(a, current, copies.Fence)
		return nil
	})
}

// amendAssignment returns a copy of an assignment with different copies and a new fence. It records a report when
// arrange cannot, because the job is waiting for replacements. A primary sends each report only once and blocks until
// it is applied, so no report may be dropped.
func amendAssignment(a *weirv1.Assignment, copies []training.Copies, fence wire.Fence) *weirv1.Assignment {
	next := proto.CloneOf(a)
	next.Fence = fenceOf(fence)
	writeCopies(next, copies)
	return next
}

// describeChange returns the event message for a new assignment, or "" if it needs no event. Intermediate assignments
// get none: the loss of a process has its own event, and copies move one at a time.
func (c topology) describeChange(phrase wording.Writer, old, next *weirv1.Assignment, rollback bool) string {
	message := phrase(wording.Assigned, next.Replicas, len(next.Workers), next.Partitions, len(next.Servers))
	if c.Parallel.Shards > 1 {
		message = phrase(wording.Shards, c.Parallel.Shards) + message
	}
	switch isComplete := func(a *weirv1.Assignment) bool { return a.GetShortSince() == nil && underReplicated(a) == 0 }; {
	case rollback && old != nil:
		return message + phrase(wording.Resumed, next.Restore.GetVersion())
	case !isComplete(next), isComplete(old) && old != nil && sameMembers(old.Workers, next.Workers) && sameMembers(old.Servers, next.Servers):
		return ""
	case next.CopiesWanted > 1:
		message += phrase(wording.Copies, next.CopiesWanted)
	}
	return message
}

// underReplicated returns the number of partitions with fewer copies than desired.
func underReplicated(a *weirv1.Assignment) (n int) {
	for _, copies := range a.GetCopies() {
		if len(copies.Listed) < int(a.CopiesWanted) {
			n++
		}
	}
	return n
}

// isHarmless reports whether a training job continues without the lost process, because other servers have copies of
// all its partitions or other workers take its replicas.
func isHarmless(o taskRef) bool {
	a := o.step.Assignment
	if len(a.GetCopies()) == 0 {
		return false
	}
	if !isMember(a, o.task.Id) { // It had not joined yet, or was late.
		return allMembersLive(o.step)
	}
	isWorking := func(taskID string) bool {
		return taskID != o.task.Id && slices.ContainsFunc(o.step.Tasks, func(t *weirv1.Task) bool { return t.Id == taskID && isLive(t) && !isLate(t) })
	}
	if o.id.Role != weirv1.Role_ROLE_PS {
		return slices.ContainsFunc(a.Workers, func(m *weirv1.Member) bool { return isWorking(m.TaskId) })
	}
	return !slices.ContainsFunc(training.GangOf(a).Partitions, func(c training.Copies) bool { return !slices.ContainsFunc(c.Listed, isWorking) })
}

// allMembersLive reports whether every process of the current assignment is alive, so the job needs no replacement to
// progress.
func allMembersLive(step *weirv1.Step) bool {
	if !isAssigned(step) {
		return false
	}
	live := make(map[string]bool, len(step.Tasks))
	for _, task := range step.Tasks {
		live[task.Id] = isLive(task)
	}
	isLost := func(member *weirv1.Member) bool { return !live[member.TaskId] }
	return !slices.ContainsFunc(step.Assignment.Workers, isLost) && !slices.ContainsFunc(step.Assignment.Servers, isLost)
}

// A job keeps progressing without a process that is in a crash loop, so its restart limit never ends the loop.
// Replacements therefore back off after more than maxQuickCrashes processes in a slot lived less than crashLoopLifetime
// (RS3).
const (
	crashLoopLifetime = 5 * time.Second
	maxQuickCrashes   = 2
)

// backOffCrashLoop delays the replacements of a step if a slot is in a crash loop. Each loss recomputes the delay, so
// no replacement inherits the backoff of another slot. A stalled job gets no backoff, because its restart limit already
// ends the loop.
func (c change) backOffCrashLoop(o taskRef) {
	if !isActive(o.step) || o.id.Attempt != o.step.Attempt {
		return // The attempt has failed, and the next one has its own backoff.
	}
	o.step.NotBefore = nil
	if startedAt := cmp.Or(o.task.StartedAt, o.task.PlacedAt); o.task.Exit.GetWithNode() || c.now.Sub(startedAt.AsTime()) >= crashLoopLifetime {
		o.task.FailedStarts = 0
		return
	}
	if o.task.FailedStarts++; o.task.FailedStarts > maxQuickCrashes && allMembersLive(o.step) {
		o.step.NotBefore = timestamppb.New(c.now.Add(workflow.Pause(o.task.FailedStarts - maxQuickCrashes)))
	}
}

// hasRecentLoss reports whether the job lost a process in another slot within simultaneousWindow.
func (c change) hasRecentLoss(o taskRef) bool {
	for _, event := range slices.Backward(o.run.Events) {
		if c.now.Sub(event.Time.AsTime()) > simultaneousWindow {
			return false
		}
		id, err := ParseTaskID(event.TaskId)
		if event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST && err == nil && id.Step == o.id.Step && id.Attempt == o.id.Attempt &&
			(id.Role != o.id.Role || id.Index != o.id.Index) {
			return true
		}
	}
	return false
}

// mayFailPermanently reports whether a process is entitled to declare a permanent failure of its job. With replicated
// partitions, a server is entitled only as the partition's primary under the current fence, because a deposed primary
// may have used gradients that have since been replaced.
func mayFailPermanently(o taskRef, failure *weirv1.TaskFailure) bool {
	if o.id.Role != weirv1.Role_ROLE_PS || len(o.step.GetAssignment().GetCopies()) == 0 || planted.Is(planted.AnyVerdict) {
		return true
	}
	current := training.GangOf(o.step.Assignment).Partitions
	if failure.Partition == nil {
		return slices.ContainsFunc(current, func(c training.Copies) bool { return c.Primary() == o.task.Id })
	}
	p := int(failure.GetPartition())
	return p < len(current) && current[p].Primary() == o.task.Id && current[p].Fence == training.FenceOf(failure.Fence)
}
