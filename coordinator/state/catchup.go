package state

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/rules/intervals"
	"github.com/weir-ml/weir/workflow"
)

// This file holds what happens to scheduled times that are processed late: catch-up (V10) and deadlines (V12).

// maxCatchingUp limits the pending firings of a schedule with "catch_up: all". Further times stay ahead of
// Schedule.decided, so a backlog of any length takes constant space and none of it is dropped.
const maxCatchingUp = 100

// maxEarlierTriggers limits Schedule.earlier. The times of a forgotten period follow the next one's triggers.
const maxEarlierTriggers = 100

// CatchesUp reports whether a schedule runs times that pass while it is paused or suspended.
func CatchesUp(s *weirv1.Schedule) bool {
	return s.CatchUp == workflow.CatchUpAll || s.CatchUp == workflow.CatchUpLatest
}

func (m *Machine) isBacklogFull(s *weirv1.Schedule) bool {
	return s.CatchUp == workflow.CatchUpAll && len(s.Waiting) >= maxCatchingUp && m.isCurrent(s.Waiting[maxCatchingUp-1])
}

// clearFirings removes the pending firings of a schedule that is being paused or suspended. If the schedule catches up,
// their scheduled times become undecided again, unless a later one has been dropped.
func (c change) clearFirings(s *weirv1.Schedule) {
	lastDropped := intervals.LastDropped(s)
	isUndecided := func(f *weirv1.Firing) bool { return intervals.IsScheduled(f) && f.Time.AsTime().After(lastDropped) }
	if i := slices.IndexFunc(s.Waiting, isUndecided); i >= 0 && CatchesUp(s) {
		s.Decided = timestamppb.New(s.Waiting[i].Time.AsTime().Add(-time.Second))
		s.Waiting = slices.DeleteFunc(s.Waiting, isUndecided)
	}
	c.dropFirings(s, dropReasonOfStop(s), anyFiring)
}

// endStop is called when a pause or suspension ends. Before RuleIntervals, it skips the times that have passed, unless
// the schedule catches up.
func (c change) endStop(s *weirv1.Schedule) {
	if !CatchesUp(s) && !c.Has(RuleIntervals) {
		s.Decided = c.timestamp()
	}
	c.reportDrops(s)
}

// extendPeriod records that a scheduled time has been processed or backfilled.
func (c change) extendPeriod(s *weirv1.Schedule, at *timestamppb.Timestamp) {
	if c.Has(RuleIntervals) && (s.Since == nil || at.AsTime().Before(s.Since.AsTime())) {
		s.Since = proto.CloneOf(at)
	}
}

// inheritTimes makes the intervals of a schedule continue those of the one that it replaces (V13).
func (c change) inheritTimes(s, old *weirv1.Schedule) {
	isEvent := func(start *weirv1.Start) bool { return start.Cron == "" }
	before, after := slices.DeleteFunc(slices.Clone(old.Starts), isEvent), slices.DeleteFunc(slices.Clone(s.Starts), isEvent)
	if len(before) == 0 || len(after) == 0 {
		return
	}
	if s.Since, s.Earlier = old.Since, old.Earlier; s.Since == nil && old.RunId != "" { // It ran before the rule.
		s.Since = old.CreatedAt
	}
	switch {
	case equalStarts(before, after):
	case s.Since == nil:
		return // No interval exists yet.
	default:
		s.Earlier = keepLast(append(slices.Clone(s.Earlier), &weirv1.EarlierTriggers{Starts: before, Since: s.Since, Until: c.timestamp()}), maxEarlierTriggers)
	}
	s.Decided = old.Decided
}

func equalStarts(a, b []*weirv1.Start) bool {
	return slices.EqualFunc(a, b, func(a, b *weirv1.Start) bool { return proto.Equal(a, b) })
}

// inheritProgress continues the times and the backfill of a replaced schedule.
func (c change) inheritProgress(s, old *weirv1.Schedule) {
	s.Backfill = old.Backfill
	if !equalStarts(s.Starts, old.Starts) {
		c.stopBackfill(s.Backfill, "the triggers of the schedule have changed")
	} else if CatchesUp(s) && CatchesUp(old) {
		s.Decided = old.Decided
	}
	if c.Has(RuleIntervals) {
		c.inheritTimes(s, old)
	}
	if s.DeadlineMs != old.DeadlineMs {
		for _, firing := range s.Waiting {
			if firing.DeadlineAt != nil {
				firing.DeadlineAt = deadlineAfter(firing.Time.AsTime(), s.DeadlineMs)
			}
		}
	}
}

// firingDeadline returns Firing.deadline_at. A missed time gets none: it would usually have expired already, and
// catching up would only produce failed runs. Neither does a trigger of a backfill, which waits behind many others.
func (c change) firingDeadline(s *weirv1.Schedule, firing *weirv1.Firing) *timestamppb.Timestamp {
	if c.now.Sub(firing.Time.AsTime()) > intervals.MissedAfter || !c.isCurrent(firing) {
		return nil
	}
	return deadlineAfter(firing.Time.AsTime(), s.DeadlineMs)
}

// deadlineAfter returns when a deadline of ms milliseconds expires, or nil if ms is 0.
func deadlineAfter(start time.Time, ms uint64) *timestamppb.Timestamp {
	if ms == 0 {
		return nil
	}
	return timestamppb.New(start.Add(time.Duration(ms) * time.Millisecond))
}
