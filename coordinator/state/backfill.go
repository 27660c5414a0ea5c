package state

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/rules/intervals"
	"github.com/weir-ml/weir/workflow"
)

// A backfill is a cursor into the scheduled times of a schedule. The leader proposes a run for the next time, or to skip
// some. Either moves the cursor, and an entry for a time at or before it is rejected, so no time runs twice (V11).

// MaxBackfillConcurrency limits the active runs of a backfill.
const MaxBackfillConcurrency = 100

// BackfillCancelled is the value of Backfill.stopped after a user has canceled it.
const BackfillCancelled = "it was cancelled"

func (c change) changeBackfill(request *weirv1.BackfillChange) error {
	s := c.schedule(request.GetSchedule())
	if s == nil {
		return fmt.Errorf("%w: schedule %q", ErrNotFound, request.GetSchedule())
	}
	c.lookup.scheduleFired = true
	switch {
	case request.GetCancel():
		return c.cancelBackfill(s)
	case !proto.Equal(s.CreatedAt, request.CreatedAt):
		return fmt.Errorf("%w: schedule %s: it was changed concurrently; try again", ErrStale, s.Name)
	case request.GetStart() != nil:
		return c.startBackfill(s, request.GetStart())
	}
	b, skip := s.Backfill, request.GetSkip()
	if !accepts(b, skip.GetId(), skip.GetThrough()) || !proto.Equal(b.Cursor, skip.Cursor) {
		return fmt.Errorf("%w: backfill of schedule %s", ErrStale, s.Name)
	}
	b.Cursor, b.Skipped = skip.Through, b.Skipped+skip.Count
	c.settleBackfill(b)
	return nil
}

func (c change) startBackfill(s *weirv1.Schedule, b *weirv1.Backfill) error {
	switch {
	case b.First == nil || b.Last == nil || b.Concurrency < 1 || b.Concurrency > MaxBackfillConcurrency:
		return fmt.Errorf("%w: a backfill needs a range, and a concurrency from 1 to %d", ErrInvalid, MaxBackfillConcurrency)
	case s.Suspended != "":
		return fmt.Errorf("%w: schedule %s is suspended: %s", ErrInvalid, s.Name, Suspension(s))
	case isBackfillActive(s.Backfill):
		return fmt.Errorf("%w: schedule %s: a backfill is in progress; wait for it, or cancel it with 'weir schedule backfill %[2]s --cancel'", ErrInvalid, s.Name)
	}
	s.Backfill = &weirv1.Backfill{
		Id: c.index, First: b.First, Last: b.Last, Concurrency: b.Concurrency, Rerun: b.Rerun, Total: b.Total, User: b.User, StartedAt: c.timestamp(),
	}
	c.extendPeriod(s, b.First)
	c.flushDrops(s) // An alert after the backfill would be outdated.
	return nil
}

func (c change) cancelBackfill(s *weirv1.Schedule) error {
	if !isBackfillActive(s.Backfill) {
		return fmt.Errorf("%w: schedule %s has no backfill in progress", ErrInvalid, s.Name)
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

// stopBackfill makes a backfill, which may be nil, start no further runs. Its active runs continue.
func (c change) stopBackfill(b *weirv1.Backfill, reason string) {
	if hasTimesLeft(b) {
		b.Stopped = reason
		c.settleBackfill(b)
	}
}

func isBackfillActive(b *weirv1.Backfill) bool { return b != nil && b.EndedAt == nil }

// hasTimesLeft reports whether a backfill, which may be nil, has yet to process some of its times.
func hasTimesLeft(b *weirv1.Backfill) bool {
	return b != nil && b.Stopped == "" && (b.Cursor == nil || b.Cursor.AsTime().Before(b.Last.AsTime()))
}

// accepts reports whether b has this id and may move its cursor to the given time.
func accepts(b *weirv1.Backfill, id uint64, to *timestamppb.Timestamp) bool {
	at := to.AsTime()
	return hasTimesLeft(b) && b.Id == id && to != nil && !at.Before(b.First.AsTime()) && !at.After(b.Last.AsTime()) &&
		(b.Cursor == nil || at.After(b.Cursor.AsTime()))
}

func (c change) settleBackfill(b *weirv1.Backfill) {
	if isBackfillActive(b) && !hasTimesLeft(b) && len(b.Active) == 0 {
		b.EndedAt = c.timestamp()
	}
}

// admitBackfillRun moves the cursor of a backfill to the time of a run that is being submitted.
func (c change) admitBackfillRun(run *weirv1.Run) error {
	s := c.schedule(run.Schedule)
	b := s.GetBackfill()
	if !accepts(b, run.Backfill, run.FiredAt) || len(b.Active) >= int(b.Concurrency) {
		return fmt.Errorf("%w: backfill of schedule %q at %v", ErrStale, run.Schedule, run.FiredAt.AsTime())
	}
	b.Cursor, b.Active = proto.CloneOf(run.FiredAt), append(b.Active, run.Id)
	if c.Has(RuleStandingDecisions) {
		run.TriggeredBy = b.User
	}
	if run.StartError != "" { // All further runs would fail in the same way.
		c.stopBackfill(b, "a run could not start: "+run.StartError)
	}
	return nil
}

// reportToSchedule notifies of the triggers that were dropped during a run that has ended. If the run is part of a
// backfill, it is counted and frees its slot. A later retry of the run does not count.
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

// DueBackfills returns copies of the schedules whose backfills can start another run.
func (m *Machine) DueBackfills() []*weirv1.Schedule {
	return cloneMatching(m.state.Schedules, func(s *weirv1.Schedule) bool {
		return hasTimesLeft(s.Backfill) && len(s.Backfill.Active) < int(s.Backfill.Concurrency) && !m.isUnmigrated(s) &&
			m.isScheduleVisible(s) && m.fullDownstream(s) == nil
	})
}

// fullDownstream returns a schedule in which so many triggers from a backfill of s wait that the backfill must pause, or
// nil (V14).
func (m *Machine) fullDownstream(s *weirv1.Schedule) *weirv1.Schedule {
	isOurs := func(f *weirv1.Firing) bool { return !m.isCurrent(f) && f.Chain[0] == s.Name }
	for _, other := range m.state.Schedules {
		if len(other.Waiting) >= maxCatchingUp && slices.ContainsFunc(other.Waiting[maxCatchingUp-1:], isOurs) {
			return other
		}
	}
	return nil
}

// StoppedDownstream returns the paused and suspended schedules that the runs of a schedule would trigger, directly or not.
func (m *Machine) StoppedDownstream(name string) (stopped []string) {
	for reached, i := []string{name}, 0; i < len(reached); i++ {
		for _, s := range m.state.Schedules {
			switch {
			case !slices.ContainsFunc(s.Starts, trigger{kind: kindRun, name: reached[i]}.matches):
			case !m.isScheduleVisible(s) || slices.Contains(reached, s.Name) || slices.Contains(stopped, s.Name):
			case intervals.IsStopped(s):
				stopped = append(stopped, s.Name)
			default:
				reached = append(reached, s.Name)
			}
		}
	}
	return stopped
}
