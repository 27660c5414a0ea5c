package state

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Every trigger that starts no run is recorded and reported in a notification (V13). The drops during a pause are
// reported together when it ends. During a run, the first drop is reported immediately, and later drops are reported
// together when the run ends.

// dropFirings drops the pending firings that match.
func (c change) dropFirings(s *weirv1.Schedule, reason weirv1.DropReason, matches func(*weirv1.Firing) bool) {
	s.Waiting = slices.DeleteFunc(s.Waiting, func(f *weirv1.Firing) bool {
		if !matches(f) {
			return false
		}
		c.drop(s, intervals.DropOf(f, reason))
		return true
	})
}

// dropFirst drops the firing that is next in line.
func (c change) dropFirst(s *weirv1.Schedule, reason weirv1.DropReason) {
	first := s.Waiting[0]
	c.dropFirings(s, reason, func(f *weirv1.Firing) bool { return f == first })
}

// drop records triggers that start no run. The caller must call reportDrops afterward.
func (c change) drop(s *weirv1.Schedule, drop *weirv1.Drop) {
	s.Dropped += drop.Count
	if !c.Has(rules.Intervals) {
		return
	}
	intervals.RecordDrop(s, drop)
	if drop.Reason == weirv1.DropReason_DROP_REASON_START_FAILURE {
		return // failFiring sends a notification that includes the problem.
	}
	if s.Unreported.GetReason() != drop.Reason {
		c.flushDrops(s)
	}
	s.Unreported = intervals.Sum(s.Unreported, drop)
}

// reportDrops sends a notification about the schedule's dropped triggers, unless more drops are expected for the same
// reason.
func (c change) reportDrops(s *weirv1.Schedule) {
	switch isRunning := c.HasActiveRun(s); {
	case s.Unreported == nil, intervals.IsStopped(s), isRunning && s.ReportedDuring == s.RunId && intervals.IsDueToRun(s.Unreported):
	case isRunning:
		s.ReportedDuring = s.RunId
		fallthrough
	default:
		c.flushDrops(s)
	}
}

func (c change) flushDrops(s *weirv1.Schedule) {
	if s.GetUnreported() != nil {
		c.editOutboxes().Enqueue(s.Notify, intervals.Notification(s, s.Unreported))
		s.Unreported = nil
	}
}

// reportReplaced sends a notification and adds an event if a run is about to be canceled while a later trigger is waiting
// to replace it.
func (c change) reportReplaced(run *weirv1.Run) {
	s := c.schedule(run.Schedule)
	if c.Has(rules.ReplacedRuns) && s.GetRunId() == run.Id && s.Overlap == workflow.OverlapReplace && !run.Cancelling &&
		c.HasCurrentRun(s) && slices.ContainsFunc(s.Waiting, c.IsCurrentFiring) {
		c.editOutboxes().Enqueue(s.Notify, intervals.ReplacedNotification(s, run))
		c.emitRun(run, c.phrase(wording.RunReplaced))
	}
}

// dropPassed records as dropped each scheduled time in an entry that starts no run.
func (c change) dropPassed(s *weirv1.Schedule, reached *weirv1.ScheduleInstant, skipped bool) {
	drop := &weirv1.Drop{First: reached.First, Last: reached.Instant, Count: reached.Missed, Reason: weirv1.DropReason_DROP_REASON_MISSED}
	switch {
	case !reached.Instant.AsTime().After(s.RestoredAt.AsTime()):
		drop.Reason = weirv1.DropReason_DROP_REASON_RESTORED
	case intervals.IsStopped(s):
		drop.Reason = intervals.DropReasonOfStop(s)
	}
	if skipped {
		drop.Count++
	} else {
		drop.Last = reached.Previous
	}
	if drop.First == nil || drop.Last == nil { // The leader proposed the entry before the format was raised.
		drop.First = timestamppb.New(s.Decided.AsTime().Add(time.Second))
		drop.Last = reached.Instant
	}
	s.Firings += drop.Count
	if drop.Count > 0 {
		drop.Firing = s.Firings
		c.drop(s, drop)
	}
}
