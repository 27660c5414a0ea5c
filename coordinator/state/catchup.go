package state

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// This file holds what happens to scheduled times that are processed late: catch-up (V10) and deadlines (V12).

// MissedAfter is the delay beyond which a scheduled time counts as missed. It leaves time for an election or a restart.
const MissedAfter = 5 * time.Minute

// maxCatchingUp limits the pending firings of a schedule with "catch_up: all". Further times stay ahead of
// Schedule.decided, so a backlog of any length takes constant space and none of it is dropped.
const maxCatchingUp = 100

// CatchesUp reports whether a schedule runs times that pass while it is paused or suspended.
func CatchesUp(s *weirv1.Schedule) bool {
	return s.CatchUp == workflow.CatchUpAll || s.CatchUp == workflow.CatchUpLatest
}

func isBacklogFull(s *weirv1.Schedule) bool {
	return s.CatchUp == workflow.CatchUpAll && len(s.Waiting) >= maxCatchingUp
}

// clearFirings removes the pending firings of a schedule that is being paused or suspended. If the schedule catches up,
// their scheduled times become undecided again.
func (c change) clearFirings(s *weirv1.Schedule) {
	isScheduled := func(f *weirv1.Firing) bool { return f.Cause == "" }
	if i := slices.IndexFunc(s.Waiting, isScheduled); i >= 0 && CatchesUp(s) {
		s.Decided = timestamppb.New(s.Waiting[i].Time.AsTime().Add(-time.Second))
		s.Waiting = slices.DeleteFunc(s.Waiting, isScheduled)
	}
	c.dropFirings(s, len(s.Waiting))
}

// skipStoppedTimes skips the times that passed during a pause or suspension, unless the schedule catches up.
func (c change) skipStoppedTimes(s *weirv1.Schedule) {
	if !CatchesUp(s) {
		s.Decided = c.timestamp()
	}
}

// inheritProgress continues the catch-up and the backfill of a replaced schedule, if the scheduled times are the same.
func (c change) inheritProgress(s, old *weirv1.Schedule) {
	s.Backfill = old.Backfill
	if !slices.EqualFunc(s.Starts, old.Starts, func(a, b *weirv1.Start) bool { return proto.Equal(a, b) }) {
		c.stopBackfill(s.Backfill, "the triggers of the schedule have changed")
	} else if CatchesUp(s) && CatchesUp(old) {
		s.Decided = old.Decided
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
// catching up would only produce failed runs.
func (c change) firingDeadline(s *weirv1.Schedule, firing *weirv1.Firing) *timestamppb.Timestamp {
	if c.now.Sub(firing.Time.AsTime()) > MissedAfter {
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
