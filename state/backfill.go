package state

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// A backfill is a cursor into the scheduled times of a schedule. The leader proposes either to start a run for the next
// time or to skip some times. Both entries advance the cursor. An entry for a time at or before the cursor is rejected,
// so no time runs twice (V11).

// BackfillCancelled is the value of Backfill.stopped after a user has canceled it.
const BackfillCancelled = "it was cancelled"

func (c change) changeBackfill(request *weirv1.BackfillChange) error {
	s := c.schedule(request.GetSchedule())
	if s == nil {
		return fmt.Errorf("%w: schedule %q", rules.ErrNotFound, request.GetSchedule())
	}
	c.lookup.scheduleFired = true
	switch {
	case request.GetCancel():
		return c.cancelBackfill(s)
	case !proto.Equal(s.CreatedAt, request.CreatedAt):
		return fmt.Errorf("%w: schedule %s: it was changed concurrently; try again", rules.ErrStale, s.Name)
	case request.GetStart() != nil:
		return c.startBackfill(s, request.GetStart())
	}
	b, skip := s.Backfill, request.GetSkip()
	if !intervals.AcceptsCursor(b, skip.GetId(), skip.GetThrough()) || !proto.Equal(b.Cursor, skip.Cursor) {
		return fmt.Errorf("%w: backfill of schedule %s", rules.ErrStale, s.Name)
	}
	b.Cursor, b.Skipped = skip.Through, b.Skipped+skip.Count
	c.settleBackfill(b)
	return nil
}

func (c change) startBackfill(s *weirv1.Schedule, b *weirv1.Backfill) error {
	switch {
	case b.First == nil || b.Last == nil || b.Concurrency < 1 || b.Concurrency > intervals.MaxBackfillConcurrency:
		return fmt.Errorf("%w: a backfill needs a range, and a concurrency from 1 to %d", rules.ErrInvalid, intervals.MaxBackfillConcurrency)
	case s.Suspended != "":
		return fmt.Errorf("%w: schedule %s is suspended: %s", rules.ErrInvalid, s.Name, intervals.Suspension(s))
	case intervals.IsBackfillActive(s.Backfill):
		return fmt.Errorf("%w: schedule %s: a backfill is in progress; wait for it, or cancel it with 'weir schedule backfill %[2]s --cancel'",
			rules.ErrInvalid, s.Name)
	}
	s.Backfill = &weirv1.Backfill{
		Id: c.index, First: b.First, Last: b.Last, Concurrency: b.Concurrency, Rerun: b.Rerun, Total: b.Total, User: b.User, StartedAt: c.timestamp(),
		Outdated: b.Outdated && c.Has(rules.OutdatedIntervals),
	}
	c.extendPeriod(s, b.First)
	c.flushDrops(s) // An alert after the backfill would be outdated.
	return nil
}

func (c change) cancelBackfill(s *weirv1.Schedule) error {
	if !intervals.IsBackfillActive(s.Backfill) {
		return fmt.Errorf("%w: schedule %s has no backfill in progress", rules.ErrInvalid, s.Name)
	}
	s.Backfill.Stopped = BackfillCancelled
	for _, id := range slices.Clone(s.Backfill.Active) {
		if err := c.cancel(id); err != nil {
			return err
		}
	}
	c.settleBackfill(s.Backfill)
	return nil
}

// stopBackfill prevents a backfill from starting further runs. Its active runs continue. b may be nil.
func (c change) stopBackfill(b *weirv1.Backfill, reason string) {
	if intervals.HasTimesLeft(b) {
		b.Stopped = reason
		c.settleBackfill(b)
	}
}

func (c change) settleBackfill(b *weirv1.Backfill) {
	if intervals.IsBackfillActive(b) && !intervals.HasTimesLeft(b) && len(b.Active) == 0 {
		b.EndedAt = c.timestamp()
	}
}

// admitBackfillRun moves the cursor of a backfill to the time of a run that is being submitted.
func (c change) admitBackfillRun(run *weirv1.Run) error {
	s := c.schedule(run.Schedule)
	b := s.GetBackfill()
	if !intervals.AcceptsCursor(b, run.Backfill, run.FiredAt) || len(b.Active) >= int(b.Concurrency) {
		return fmt.Errorf("%w: backfill of schedule %q at %v", rules.ErrStale, run.Schedule, run.FiredAt.AsTime())
	}
	b.Cursor = proto.CloneOf(run.FiredAt)
	b.Active = append(b.Active, run.Id)
	if c.Has(rules.StandingDecisions) {
		run.TriggeredBy = b.User
	}
	if run.StartError != "" { // All further runs would fail in the same way.
		c.stopBackfill(b, "a run could not start: "+run.StartError)
	}
	return nil
}

// reportToSchedule is called when a run has ended, and sends a notification about the triggers that were dropped during
// the run. If the run is part of a backfill, it is counted and frees its slot. A later retry of the run does not count.
func (c change) reportToSchedule(run *weirv1.Run) {
	if run.Schedule == "" || !workflow.RunEnded(run.State) {
		return
	}
	s := c.schedule(run.Schedule)
	if s.GetReportedDuring() == run.Id {
		s.ReportedDuring = ""
		c.reportDrops(s)
	}
	b := s.GetBackfill()
	i := slices.Index(b.GetActive(), run.Id)
	if i < 0 {
		return
	}
	b.Active = slices.Delete(b.Active, i, i+1)
	switch run.State {
	case weirv1.RunState_RUN_STATE_SUCCEEDED:
		b.Succeeded++
	case weirv1.RunState_RUN_STATE_FAILED:
		b.Failed++
	default:
		b.Cancelled++
	}
	c.settleBackfill(b)
}

// FullDownstream returns a downstream schedule that has so many pending triggers from a backfill of s that the backfill
// must pause (V14). It returns nil if there is none.
func (m *Machine) FullDownstream(s *weirv1.Schedule) *weirv1.Schedule {
	isOurs := func(f *weirv1.Firing) bool { return !m.IsCurrentFiring(f) && f.Chain[0] == s.Name }
	for _, other := range m.state.Schedules {
		if len(other.Waiting) >= intervals.MaxCatchingUp && slices.ContainsFunc(other.Waiting[intervals.MaxCatchingUp-1:], isOurs) {
			return other
		}
	}
	return nil
}

// The functions below handle scheduled times that are processed late: catch-up (V10) and deadlines (V12).

// maxEarlierTriggers limits the length of Schedule.earlier. When a period is dropped from the list, its scheduled times
// follow the triggers of the next period.
const maxEarlierTriggers = 100

// clearFirings removes the pending firings of a schedule that is being paused or suspended. If the schedule has catch-up
// enabled, the scheduled times of those firings become undecided again, unless a later time has been dropped.
func (c change) clearFirings(s *weirv1.Schedule) {
	lastDropped := intervals.LastDropped(s)
	isUndecided := func(f *weirv1.Firing) bool { return intervals.IsScheduled(f) && f.Time.AsTime().After(lastDropped) }
	if i := slices.IndexFunc(s.Waiting, isUndecided); i >= 0 && intervals.CatchesUp(s) {
		s.Decided = timestamppb.New(s.Waiting[i].Time.AsTime().Add(-time.Second))
		s.Waiting = slices.DeleteFunc(s.Waiting, isUndecided)
	}
	c.dropFirings(s, intervals.DropReasonOfStop(s), intervals.AnyFiring)
}

// endStop is called when a pause or suspension ends. Before rules.Intervals, it skips the times that have passed, unless
// the schedule catches up.
func (c change) endStop(s *weirv1.Schedule) {
	if !intervals.CatchesUp(s) && !c.Has(rules.Intervals) {
		s.Decided = c.timestamp()
	}
	c.reportDrops(s)
}

// extendPeriod records that a scheduled time has been processed or backfilled.
func (c change) extendPeriod(s *weirv1.Schedule, at *timestamppb.Timestamp) {
	if c.Has(rules.Intervals) && (s.Since == nil || at.AsTime().Before(s.Since.AsTime())) {
		s.Since = proto.CloneOf(at)
	}
}

// inheritTimes makes the intervals of a schedule continue the intervals of the schedule that it replaces (V13).
func (c change) inheritTimes(s, old *weirv1.Schedule) {
	isEvent := func(start *weirv1.Start) bool { return start.Cron == "" }
	before := slices.DeleteFunc(slices.Clone(old.Starts), isEvent)
	after := slices.DeleteFunc(slices.Clone(s.Starts), isEvent)
	if len(before) == 0 || len(after) == 0 {
		return
	}
	s.Since, s.Earlier = old.Since, old.Earlier
	if s.Since == nil && old.RunId != "" { // The schedule ran before rules.Intervals.
		s.Since = old.CreatedAt
	}
	switch {
	case intervals.EqualStarts(before, after):
	case s.Since == nil:
		return // No interval exists yet.
	default:
		replaced := &weirv1.EarlierTriggers{Starts: before, Since: s.Since, Until: c.timestamp()}
		s.Earlier = rules.KeepLast(append(slices.Clone(s.Earlier), replaced), maxEarlierTriggers)
	}
	s.Decided = old.Decided
}

// inheritProgress continues the times and the backfill of a replaced schedule.
func (c change) inheritProgress(s, old *weirv1.Schedule) {
	s.Backfill = old.Backfill
	if !intervals.EqualStarts(s.Starts, old.Starts) {
		c.stopBackfill(s.Backfill, "the triggers of the schedule have changed")
	} else if intervals.CatchesUp(s) && intervals.CatchesUp(old) {
		s.Decided = old.Decided
	}
	if c.Has(rules.Intervals) {
		c.inheritTimes(s, old)
	}
	if s.DeadlineMs != old.DeadlineMs {
		for _, firing := range s.Waiting {
			if firing.DeadlineAt != nil {
				firing.DeadlineAt = intervals.DeadlineAfter(firing.Time.AsTime(), s.DeadlineMs)
			}
		}
	}
}

// firingDeadline returns Firing.deadline_at. A missed time gets no deadline, because the deadline would usually have
// expired already, and catching up would only produce failed runs. A trigger from a backfill gets no deadline either,
// because it waits behind many others.
func (c change) firingDeadline(s *weirv1.Schedule, firing *weirv1.Firing) *timestamppb.Timestamp {
	if c.now.Sub(firing.Time.AsTime()) > intervals.MissedAfter || !c.IsCurrentFiring(firing) {
		return nil
	}
	return intervals.DeadlineAfter(firing.Time.AsTime(), s.DeadlineMs)
}
