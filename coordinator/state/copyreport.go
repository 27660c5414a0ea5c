package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow"
)

// togetherWithin is the time within which the losses of a gang whose partitions have copies count as one: a node took them with it.
const togetherWithin = time.Second

// takeCopy lists a copy that has joined, or takes one off that is lost (B4). Only what the primary says under the copies in force counts: it has
// promised to publish nothing that the joined one lacks, and would have to promise it again for others. A primary reports itself lost
// if it was promoted without a state that it may go on with.
func (c change) takeCopy(report *weirv1.CopyReport) error {
	run, step, err := c.training(report.GetTraining())
	if err != nil {
		return err
	}
	a := step.Assignment
	if !active(step) || !isBegun(step) || a.Lineage != report.Lineage || int(report.Partition) >= len(a.Copies) {
		return fmt.Errorf("%w: partition %d of %s has no copies in lineage %d", ErrStale, report.Partition, report.Training, report.Lineage)
	}
	now := training.GangOf(a).Partitions
	copies := &now[report.Partition]
	if copies.Fence != training.FenceOf(report.Fence) || !copies.Has(report.TaskId) || report.Lost == "" && copies.Joining != report.TaskId {
		return fmt.Errorf("%w: the copies of partition %d of %s have changed", ErrStale, report.Partition, report.Training)
	}
	led := copies.Primary()
	if copies.Joining == report.TaskId {
		copies.Joining = ""
	}
	copies.Listed = slices.DeleteFunc(slices.Clone(copies.Listed), func(task string) bool { return task == report.TaskId })
	if report.Lost == "" {
		copies.Listed, copies.Inherited = append(copies.Listed, report.TaskId), wire.Fence{} // Its primary has shown that it goes on.
	} else if o, err := c.find(report.TaskId); err == nil {
		o.task.Full = o.task.Full || report.Full
	}
	if len(copies.Listed) == 0 {
		return c.update(run, func() error { return c.goBack(run, step) })
	}
	return c.update(run, func() error {
		if err := c.arrange(run, step, now); err != nil || step.Assignment != a {
			return err
		}
		copies.Fence = wire.Fence{Incarnation: c.state.Incarnation, Index: c.index}
		if copies.Primary() != led {
			copies.Promoted = copies.Fence
		}
		step.Assignment = amend(a, now, copies.Fence)
		return nil
	})
}

// amend returns an assignment that has other copies and is otherwise the same. It records a report while the gang waits for successors: a primary
// says only once what became of a copy, and waits for the entry.
func amend(a *weirv1.Assignment, copies []training.Copies, fence wire.Fence) *weirv1.Assignment {
	next := proto.CloneOf(a)
	next.Fence = fenceOf(fence)
	writeCopies(next, copies)
	return next
}

// news says in words what a new assignment changes; empty if nobody has to know. What others do for a lost process for a moment was told with
// its loss, and copies come and go one by one: only the end of it is told.
func (c carried) news(old, next *weirv1.Assignment, anew bool) string {
	message := fmt.Sprintf("%s on %s, %s on %s", humanize.Amount(int(next.Replicas), "replica"), humanize.Amount(len(next.Workers), "worker"),
		humanize.Amount(int(next.Partitions), "partition"), humanize.Amount(len(next.Servers), "server"))
	if c.Parallel.Shards > 1 {
		message = fmt.Sprintf("%d shards of %s", c.Parallel.Shards, message)
	}
	switch isWhole := func(a *weirv1.Assignment) bool { return a.GetShortSince() == nil && lackingCopies(a) == 0 }; {
	case anew && old != nil:
		return message + fmt.Sprintf(", from version %d", next.Restore.GetVersion())
	case !isWhole(next), isWhole(old) && old != nil && sameMembers(old.Workers, next.Workers) && sameMembers(old.Servers, next.Servers):
		return ""
	case next.CopiesWanted > 1:
		message += fmt.Sprintf(", %d copies of each", next.CopiesWanted)
	}
	return message
}

// lackingCopies returns how many partitions have fewer copies than they shall have.
func lackingCopies(a *weirv1.Assignment) (n int) {
	for _, copies := range a.GetCopies() {
		if len(copies.Listed) < int(a.CopiesWanted) {
			n++
		}
	}
	return n
}

// isHarmless reports whether a training goes on without a process that it has lost: others have copies of all that it had, or do its work.
func isHarmless(o owned) bool {
	a := o.step.Assignment
	if len(a.GetCopies()) == 0 {
		return false
	}
	if !isMember(a, o.task.Id) { // It had not joined yet, or was late.
		return goesOn(o.step)
	}
	works := func(taskID string) bool {
		return taskID != o.task.Id && slices.ContainsFunc(o.step.Tasks, func(t *weirv1.Task) bool { return t.Id == taskID && live(t) && !isLate(t) })
	}
	if o.id.Role != weirv1.Role_ROLE_PS {
		return slices.ContainsFunc(a.Workers, func(m *weirv1.Member) bool { return works(m.TaskId) })
	}
	return !slices.ContainsFunc(training.GangOf(a).Partitions, func(c training.Copies) bool { return !slices.ContainsFunc(c.Listed, works) })
}

// goesOn reports whether all processes of the assignment in force live, so that the training waits for no successor.
func goesOn(step *weirv1.Step) bool {
	lost := func(member *weirv1.Member) bool {
		return !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Id == member.TaskId && live(t) })
	}
	return isBegun(step) && !slices.ContainsFunc(step.Assignment.Workers, lost) && !slices.ContainsFunc(step.Assignment.Servers, lost)
}

// A training goes on without a process that dies again and again, so nothing else would end that. From the third one on that has lived for less than
// shortLife, its place rests for a while.
const (
	shortLife    = 5 * time.Second
	mayDieAtOnce = 2
)

// pauseAfterShortLife lets the empty places of a gang wait if processes in one of them do not live long. Each loss decides anew, so no successor
// waits for the pause of another place. A training that stands still gets none: its restarts bound a crash loop.
func (c change) pauseAfterShortLife(o owned) {
	if !active(o.step) || o.id.Attempt != o.step.Attempt {
		return // The try has failed, and the next one has a pause of its own.
	}
	o.step.NotBefore = nil
	if began := cmp.Or(o.task.StartedAt, o.task.PlacedAt); o.task.Exit.GetWithNode() || c.now.Sub(began.AsTime()) >= shortLife {
		o.task.FailedStarts = 0
		return
	}
	if o.task.FailedStarts++; o.task.FailedStarts > mayDieAtOnce && goesOn(o.step) {
		o.step.NotBefore = timestamppb.New(c.now.Add(workflow.Pause(o.task.FailedStarts - mayDieAtOnce)))
	}
}

// diedJustNow reports whether a training has lost another process a moment ago.
func (c change) diedJustNow(o owned) bool {
	for _, event := range slices.Backward(o.run.Events) {
		if c.now.Sub(event.Time.AsTime()) > togetherWithin {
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

// isVerdict reports whether a process may say that its training can never succeed. Where partitions have copies, a server may do so only as the
// primary of the partition under the newest fence: one that was replaced may have worked with gradients that were changed since.
func isVerdict(o owned, failure *weirv1.TaskFailure) bool {
	if o.id.Role != weirv1.Role_ROLE_PS || len(o.step.GetAssignment().GetCopies()) == 0 || planted.Is(planted.AnyVerdict) {
		return true
	}
	now := training.GangOf(o.step.Assignment).Partitions
	if failure.Partition == nil {
		return slices.ContainsFunc(now, func(c training.Copies) bool { return c.Primary() == o.task.Id })
	}
	p := int(failure.GetPartition())
	return p < len(now) && now[p].Primary() == o.task.Id && now[p].Fence == training.FenceOf(failure.Fence)
}
