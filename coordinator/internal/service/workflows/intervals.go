package workflows

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/runs"
)

const defaultIntervals, maxIntervals = 30, 1000

// ListIntervals returns a page of the logical times of a schedule: those that have runs, are queued or were
// dropped, and its past scheduled times.
func (h Handler) ListIntervals(ctx context.Context, request *weirv1.ListIntervalsRequest) (*weirv1.ListIntervalsResponse, error) {
	c, now := h.newCall(ctx), time.Now()
	s, table, err := c.readSchedule(ctx, request.GetName())
	if err != nil {
		return nil, err
	}
	first, last, err := parseRange(table, request.From, request.To, now.AddDate(1000, 0, 0)) // A triggered run can have a future time.
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if err := c.syncIndex(ctx); err != nil {
		return nil, err
	}
	limit := int(min(cmp.Or(request.Limit, defaultIntervals), maxIntervals))
	withRuns, err := c.Archive().Intervals(ctx, spanOf(s, first, last), limit+1) // One more shows whether there is a next page.
	if err != nil {
		return nil, err
	}
	triggers := intervals.DroppedTriggers(s, first.Add(-time.Second), last)
	for _, f := range s.Waiting {
		if at := intervals.TimeOf(f); !at.Before(first) && !at.After(last) {
			triggers[at.Unix()] = cmp.Or(f.LogicalTime, &weirv1.LogicalTime{Time: table.Format(at)})
		}
	}
	rows := make(map[int64]*weirv1.Interval)
	newest := slices.Sorted(maps.Keys(triggers))
	for _, at := range newest[max(len(newest)-limit-1, 0):] {
		rows[at] = &weirv1.Interval{LogicalTime: intervals.Resolve(table, triggers[at])}
	}
	if last.After(now) {
		last = now
	}
	addScheduled := func(after, through time.Time) {
		scheduled := table.Last(after, through, limit+1)
		slices.Reverse(scheduled)
		for i, logical := range table.Intervals(scheduled) {
			rows[scheduled[i].Unix()] = &weirv1.Interval{LogicalTime: logical}
		}
	}
	if request.From == "" { // No run was due before the schedule existed, except those that its backfill has yet to start.
		first = s.CreatedAt.AsTime()
		for _, drop := range s.Drops { // They may predate the last replacement of the schedule.
			if drop.LogicalTime == nil && drop.First.AsTime().Before(first) {
				first = drop.First.AsTime()
			}
		}
		if b := s.Backfill; b != nil && b.Stopped == "" {
			addScheduled(backfillCursor(b), slices.MinFunc([]time.Time{b.Last.AsTime(), last}, time.Time.Compare))
		}
	}
	addScheduled(first.Add(-time.Second), last)
	reasons, warning := c.outdatedReasons(ctx, s, withRuns[:min(len(withRuns), limit)], listPatience)
	for _, found := range withRuns {
		row := intervalOf(found, table)
		rows[found.Time.Unix()], row.Outdated = row, reasons[row.RunNumber]
	}

	response, bytes := new(weirv1.ListIntervalsResponse), 0
	for _, at := range slices.Backward(slices.Sorted(maps.Keys(rows))) {
		row := rows[at]
		if len(response.Intervals) == limit || bytes > lookup.PageBytes {
			response.NextTo = row.LogicalTime.Time
			break
		}
		row.Queued = isQueued(s, row, time.Unix(at, 0))
		if row.Runs == 0 {
			row.Dropped = intervals.ReasonAt(s, time.Unix(at, 0))
		}
		response.Intervals, bytes = append(response.Intervals, row), bytes+proto.Size(row)
	}
	if request.CountOutdated && warning == "" {
		if response.OutdatedElsewhere, warning, err = c.countOutdatedExcept(ctx, s, table, response.Intervals); err != nil {
			return nil, err
		}
	}
	if warning != "" {
		response.Warnings = []string{warning}
	}
	listed := make(map[string]bool)
	for _, found := range withRuns[:min(len(withRuns), limit)] {
		for _, name := range found.Current.StepNames {
			if !listed[name] {
				listed[name], response.Steps = true, append(response.Steps, name)
			}
		}
	}
	return response, nil
}

func intervalOf(found runs.Interval, table timetable.Timetable) *weirv1.Interval {
	run := found.Current
	row := &weirv1.Interval{
		LogicalTime: run.LogicalTime, Runs: uint32(found.Runs), RunNumber: run.Number, State: run.State, Failure: run.Failure,
		StartedAt: run.StartedAt, EndedAt: run.EndedAt, Steps: make(map[string]weirv1.StepState, len(run.StepNames)),
	}
	if run.LogicalTime.Zone == "" { // An earlier release started the run.
		row.LogicalTime = table.At(found.Time)
	}
	for i, name := range run.StepNames {
		row.Steps[name] = run.StepStates[i]
	}
	return row
}

// isQueued reports whether a pending firing or the schedule's backfill will start a run for a time.
func isQueued(s *weirv1.Schedule, row *weirv1.Interval, at time.Time) bool {
	if slices.ContainsFunc(s.Waiting, func(f *weirv1.Firing) bool { return intervals.TimeOf(f).Equal(at) }) {
		return true
	}
	b := s.Backfill
	if b == nil || b.Stopped != "" || at.Before(b.First.AsTime()) || at.After(b.Last.AsTime()) || (b.Cursor != nil && !at.After(b.Cursor.AsTime())) {
		return false
	}
	needsRun := row.Runs == 0 || row.State == weirv1.RunState_RUN_STATE_FAILED || row.State == weirv1.RunState_RUN_STATE_CANCELLED
	if b.Outdated {
		needsRun = row.Outdated != ""
	}
	return (row.LogicalTime.Time == row.LogicalTime.IntervalEnd || intervals.ReasonAt(s, at) != 0) && (b.Rerun || needsRun)
}
