package topology

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// AmendAssignment returns a copy of an assignment with different copies and a new fence. It is used to record a report
// when no new assignment can be planned, because the job is waiting for replacements. A primary sends each report only
// once and blocks until it is applied, so no report may be dropped.
func AmendAssignment(a *weirv1.Assignment, copies []training.Copies, fence wire.Fence) *weirv1.Assignment {
	next := proto.CloneOf(a)
	next.Fence = fenceOf(fence)
	writeCopies(next, copies)
	return next
}

// DescribeChange returns the event message for a new assignment, or "" if it needs no event. Intermediate assignments
// get none: the loss of a process has its own event, and copies move one at a time.
func (c Config) DescribeChange(phrase wording.Writer, old, next *weirv1.Assignment, rollback bool) string {
	message := phrase(wording.Assigned, next.Replicas, len(next.Workers), next.Partitions, len(next.Servers))
	if training.IsHosted(next) {
		message = phrase(wording.Hosted, next.Replicas, next.Partitions)
	}
	if c.Parallel.Shards > 1 {
		message = phrase(wording.Shards, c.Parallel.Shards) + message
	}
	switch isComplete := func(a *weirv1.Assignment) bool { return a.GetShortSince() == nil && underReplicated(a) == 0 }; {
	case rollback && old != nil:
		return message + phrase(wording.Resumed, next.Restore.GetVersion())
	case !isComplete(next), isComplete(old) && old != nil && SameMembers(old.Workers, next.Workers) && SameMembers(old.Servers, next.Servers):
		return ""
	case next.CopiesWanted > 1:
		message += phrase(wording.Copies, next.CopiesWanted)
	}
	return message
}

// underReplicated returns the number of partitions with fewer copies than desired.
func underReplicated(a *weirv1.Assignment) int {
	return rules.CountFunc(a.GetCopies(), func(c *weirv1.Copies) bool { return len(c.Listed) < int(a.CopiesWanted) })
}

// IsHarmless reports whether a training job continues without the lost process, because other servers have copies of
// all its partitions or other workers take its replicas.
func IsHarmless(o proc.Ref) bool {
	a := o.Step.Assignment
	if len(a.GetCopies()) == 0 {
		return false
	}
	if !proc.IsMember(a, o.Task.Id) { // It had not joined yet, or was late.
		return AllMembersLive(o.Step)
	}
	isWorking := func(taskID string) bool {
		isResponsive := func(t *weirv1.Task) bool { return t.Id == taskID && proc.IsLive(t) && !proc.IsLate(t) }
		return taskID != o.Task.Id && slices.ContainsFunc(o.Step.Tasks, isResponsive)
	}
	hasWorkers := rules.CountFunc(a.Workers, func(m *weirv1.Member) bool { return isWorking(m.TaskId) }) >= MinWorkers(o.Step)
	if !IsServer(o.Step, o.Task) {
		return hasWorkers
	}
	hasCopies := !slices.ContainsFunc(training.GangOf(a).Partitions, func(c training.Copies) bool { return !slices.ContainsFunc(c.Listed, isWorking) })
	return hasCopies && (hasWorkers || o.ID.Role == weirv1.Role_ROLE_PS)
}

// AllMembersLive reports whether every process of the current assignment is alive, so the job needs no replacement to
// progress.
func AllMembersLive(step *weirv1.Step) bool {
	if !proc.IsAssigned(step) {
		return false
	}
	live := make(map[string]bool, len(step.Tasks))
	for _, task := range step.Tasks {
		live[task.Id] = proc.IsLive(task)
	}
	isLost := func(member *weirv1.Member) bool { return !live[member.TaskId] }
	return !slices.ContainsFunc(step.Assignment.Workers, isLost) && !slices.ContainsFunc(step.Assignment.Servers, isLost)
}

// MayFailPermanently reports whether a process is entitled to declare a permanent failure of its job. With replicated
// partitions, a server is entitled only as the partition's primary under the current fence, because a deposed primary
// may have used gradients that have since been replaced.
func MayFailPermanently(o proc.Ref, failure *weirv1.TaskFailure) bool {
	if o.ID.Role != weirv1.Role_ROLE_PS || len(o.Step.GetAssignment().GetCopies()) == 0 {
		return true
	}
	current := training.GangOf(o.Step.Assignment).Partitions
	if failure.Partition == nil {
		return slices.ContainsFunc(current, func(c training.Copies) bool { return c.Primary() == o.Task.Id })
	}
	p := int(failure.GetPartition())
	return p < len(current) && current[p].Primary() == o.Task.Id && current[p].Fence == training.FenceOf(failure.Fence)
}
