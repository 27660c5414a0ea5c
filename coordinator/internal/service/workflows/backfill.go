package workflows

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// maxBackfillIntervals is eleven years of an hourly schedule.
	maxBackfillIntervals = 100_000
	// maxPlanned limits the intervals that a dry run lists.
	maxPlanned = 1000
	// lookahead is the number of scheduled times that the leader examines at once. It is at least the concurrency.
	lookahead = 256
)

// StartBackfill plans a backfill, and starts it unless the request is a dry run.
func (h Handler) StartBackfill(ctx context.Context, request *weirv1.StartBackfillRequest) (*weirv1.StartBackfillResponse, error) {
	c := h.newCall(ctx)
	s, table, err := c.readSchedule(ctx, request.GetName())
	if err != nil {
		return nil, err
	}
	if request.Outdated {
		if request, err = c.narrowToOutdated(ctx, s, table, request); request == nil {
			nothing := &weirv1.Backfill{Outdated: true, EndedAt: timestamppb.Now()}
			return &weirv1.StartBackfillResponse{Backfill: nothing, Zone: table.Zone().String()}, err
		}
	}
	times, warnings, err := backfillTimes(s, table, request, time.Now())
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	names := &nameResolver{call: c.forTeam(access.TeamName(s.Team))}
	if action := backfillAction(s.Request, names.find); action != "" {
		warnings = append(warnings, action+"; it does so for past intervals too, unless that would replace the model of a later run; "+
			"a condition such as 'when: not run.backfill' skips it")
	}
	c.View(func(m *state.Machine) {
		for _, name := range stateview.StoppedDownstream(m, s.Name) {
			warnings = append(warnings, fmt.Sprintf(
				"schedule %s is paused or suspended, so it drops the triggers of this backfill; resume it now, or backfill it later", name))
		}
	})
	b := &weirv1.Backfill{
		First: timestamppb.New(times[0]), Last: timestamppb.New(times[len(times)-1]), Total: uint32(len(times)),
		Concurrency: max(request.Concurrency, 1), Rerun: request.Rerun, Outdated: request.Outdated, User: auth.CallOf(ctx).User,
	}
	response := &weirv1.StartBackfillResponse{Backfill: b, Warnings: warnings, Zone: table.Zone().String()}
	if request.DryRun {
		return response, c.planBackfill(ctx, s, table, times, response)
	}
	if err := c.retention.CheckQuota(ctx, s.Team, request.RequestId); err != nil {
		return nil, err
	}
	change := &weirv1.BackfillChange{Schedule: s.Name, CreatedAt: s.CreatedAt, Change: &weirv1.BackfillChange_Start{Start: b}}
	response.Backfill, err = c.changeBackfill(ctx, request.RequestId, change)
	return response, err
}

// planBackfill completes the response to a dry run.
func (c *call) planBackfill(ctx context.Context, s *weirv1.Schedule, table timetable.Timetable, times []time.Time, plan *weirv1.StartBackfillResponse) error {
	outdated, warning, err := c.outdatedIntervals(ctx, s, table, times[0], times[len(times)-1], planPatience)
	if err != nil {
		return err
	}
	plan.Outdated = outdated[:min(len(outdated), maxPlanned)]
	if warning != "" {
		plan.Warnings = append(plan.Warnings, warning)
	}
	covered, err := c.coveredTimes(ctx, s, table, plan.Backfill, times)
	for _, t := range times {
		if covered[t.Unix()] {
			plan.Backfill.Skipped++
		} else if len(plan.Planned) < maxPlanned {
			plan.Planned = append(plan.Planned, intervals.Resolve(table, timeToBackfill(s, table, t)))
		}
	}
	return err
}

// backfillAction is operatorAction without the top-level steps that every run of a backfill skips.
func backfillAction(request *weirv1.SubmitRunRequest, names workflow.Names) string {
	draft := workflow.Check(request.GetSpecName(), request.GetSpec(), workflow.Options{Workflows: request.GetWorkflows(), Names: names})
	if draft.Workflow == nil {
		return operatorAction(request, names)
	}
	skipped := draft.Workflow.SkippedInBackfill()
	for _, unit := range slices.Concat(draft.Units, draft.Nested) {
		top, _, _ := strings.Cut(unit.Name, "/")
		if action := stepAction(unit); action != "" && !skipped[top] {
			return action
		}
	}
	return ""
}

// CancelBackfill stops the backfill of a schedule, and cancels its active runs.
func (h Handler) CancelBackfill(ctx context.Context, request *weirv1.CancelBackfillRequest) (*weirv1.CancelBackfillResponse, error) {
	c := h.newCall(ctx)
	if _, _, err := c.readSchedule(ctx, request.GetName()); err != nil {
		return nil, err
	}
	change := &weirv1.BackfillChange{Schedule: request.GetName(), Change: &weirv1.BackfillChange_Cancel{Cancel: true}}
	b, err := c.changeBackfill(ctx, request.GetRequestId(), change)
	return &weirv1.CancelBackfillResponse{Backfill: b}, err
}

// changeBackfill commits a change, and returns the backfill afterward.
func (c *call) changeBackfill(ctx context.Context, requestID string, change *weirv1.BackfillChange) (b *weirv1.Backfill, err error) {
	err = c.Commit(ctx, &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_ChangeBackfill{ChangeBackfill: change}})
	c.View(func(m *state.Machine) { b = m.Schedule(change.Schedule).GetBackfill() })
	return b, err
}

// backfillTimes validates a request and returns its scheduled times, of which there is at least one.
func backfillTimes(
	s *weirv1.Schedule, table timetable.Timetable, request *weirv1.StartBackfillRequest, now time.Time,
) (times []time.Time, warnings []string, err error) {
	switch {
	case !table.HasCron() && len(s.Drops) == 0:
		return nil, nil, fmt.Errorf("schedule %s: it has no cron trigger and has dropped no trigger; "+
			"backfill the schedule that triggers it, or run single times with 'weir schedule trigger %[1]s --time DATE'", s.Name)
	case request.From == "":
		return nil, nil, fmt.Errorf("from: missing; specify the first date of the backfill, such as %s", now.AddDate(0, 0, -7).Format(time.DateOnly))
	case request.Concurrency > intervals.MaxBackfillConcurrency:
		return nil, nil, fmt.Errorf("concurrency: %d is too high; the limit is %d", request.Concurrency, intervals.MaxBackfillConcurrency)
	}
	first, last, err := parseRange(table, request.From, request.To, now)
	if err != nil {
		return nil, nil, err
	}
	// Exclude times that the schedule has not processed yet. Otherwise both the schedule and the backfill would run them.
	limit := now
	if (!intervals.IsStopped(s) || intervals.CatchesUp(s)) && s.Decided.AsTime().Before(now) {
		limit = s.Decided.AsTime()
	}
	if last.After(limit) {
		if later := table.First(limit, last, 1); len(later) > 0 {
			warnings = append(warnings, "the times from "+table.Format(later[0])+" are left to the schedule, which has not reached them yet")
			last = later[0].Add(-time.Second)
		}
	}
	if n := len(s.Earlier); n > 0 && first.Before(s.Earlier[n-1].Until.AsTime()) && !last.Before(s.Earlier[0].Since.AsTime()) {
		warnings = append(warnings, "the times up to "+table.Format(s.Earlier[n-1].Until.AsTime())+" follow the cron triggers that were in force then")
	}
	times = intervals.Backfillable(s, table, first.Add(-time.Second), last, maxBackfillIntervals+1)
	switch {
	case len(times) == 0:
		return nil, nil, fmt.Errorf("schedule %s: it has no past scheduled time or dropped trigger from %s to %s; widen the range",
			s.Name, request.From, cmp.Or(request.To, "now"))
	case len(times) > maxBackfillIntervals:
		return nil, nil, fmt.Errorf("schedule %s: the range has more than %d intervals; backfill up to %s first",
			s.Name, maxBackfillIntervals, table.Format(times[maxBackfillIntervals-1]))
	}
	return times, warnings, nil
}

// parseRange returns the first and the last second of a range. If from is empty, the range starts at the zero time. If to
// is empty, the range extends to the given end.
func parseRange(table timetable.Timetable, from, to string, end time.Time) (first, last time.Time, err error) {
	if from != "" {
		if first, _, err = table.ParseSpan(from); err != nil {
			return first, last, fmt.Errorf("from: %w", err)
		}
	}
	if to == "" {
		return first, end, nil
	}
	if _, last, err = table.ParseSpan(to); err != nil {
		return first, last, fmt.Errorf("to: %w", err)
	}
	if last.Before(first) {
		return first, last, fmt.Errorf("the range ends (%s) before it begins (%s); swap the two", to, from)
	}
	return first, last, nil
}

// coveredTimes returns the subset of times that a backfill skips, as Unix times. times must be sorted and not empty. s
// must have been read before the call, so that the index includes any firing that has become a run in the meantime.
func (c *call) coveredTimes(ctx context.Context, s *weirv1.Schedule, table timetable.Timetable, b *weirv1.Backfill, times []time.Time) (map[int64]bool, error) {
	if b.Outdated {
		return c.allButOutdated(ctx, s, table, times)
	}
	if b.Rerun {
		return nil, nil
	}
	if err := c.syncIndex(ctx); err != nil {
		return nil, err
	}
	covered, err := c.Archive().Covered(ctx, spanOf(s, times[0], times[len(times)-1]))
	if err != nil {
		return nil, err
	}
	for _, firing := range s.Waiting {
		covered[intervals.TimeOf(firing).Unix()] = true
	}
	return covered, nil
}

// syncIndex returns an error unless the index has all runs. With an incomplete index, an interval could wrongly appear to
// have no runs.
func (c *call) syncIndex(ctx context.Context) error {
	warning, err := c.runs().SyncIndex(ctx)
	if err == nil && warning != "" {
		return status.Error(codes.FailedPrecondition, warning)
	}
	return err
}

func spanOf(s *weirv1.Schedule, first, last time.Time) runs.Span {
	return runs.Span{Team: access.TeamName(s.Team), Schedule: s.Name, First: first, Last: last}
}

// timeToBackfill returns the logical time of a dropped trigger, or else the scheduled time t.
func timeToBackfill(s *weirv1.Schedule, table timetable.Timetable, t time.Time) *weirv1.LogicalTime {
	dropped := intervals.DroppedTriggers(s, t.Add(-time.Second), t)[t.Unix()]
	return cmp.Or(proto.CloneOf(dropped), &weirv1.LogicalTime{Time: table.Format(t)})
}

// runBackfills advances backfills as their runs end, until ctx is canceled. It is separate from runSchedules, so that a
// slow index cannot delay a scheduled run.
func (c *call) runBackfills(ctx context.Context) {
	slow := newBackground(c.Logger())
	defer slow.wait()
	for ctx.Err() == nil {
		start := time.Now()
		var due []*weirv1.Schedule
		var retryAt time.Time
		changed := c.Watch(fsm.TopicSchedules, func(m *state.Machine) { due = stateview.DueBackfills(m) })
		for _, s := range due {
			if len(s.LiveInputs) > 0 {
				slow.start(ctx, s.Name, func() error { return c.advanceBackfill(ctx, s) })
			} else if err := c.advanceBackfill(ctx, s); err != nil && ctx.Err() == nil {
				c.Logger().Debug("backfill not advanced yet", "schedule", s.Name, "error", err)
				retryAt = time.Now().Add(consensus.RetryInterval)
			}
		}
		elapsed := time.Since(start)
		slow.until(ctx, changed, retryAt)
		wait.Throttle(ctx, start, elapsed)
	}
}

// advanceBackfill skips the next times of a backfill if they are covered, or else fills its free slots. It stops at the
// first error, because a later entry would move the cursor past a time that has no run.
func (c *call) advanceBackfill(ctx context.Context, s *weirv1.Schedule) error {
	table, err := timetable.Of(s)
	if err != nil {
		return err
	}
	b := s.Backfill
	skip := func(through time.Time, count int) error {
		change := &weirv1.BackfillChange_Skip{Skip: &weirv1.BackfillSkip{Id: b.Id, Cursor: b.Cursor, Through: timestamppb.New(through), Count: uint32(count)}}
		_, err := c.changeBackfill(ctx, "", &weirv1.BackfillChange{Schedule: s.Name, CreatedAt: s.CreatedAt, Change: change})
		return err
	}
	times := intervals.Backfillable(s, table, backfillCursor(b), b.Last.AsTime(), lookahead)
	if len(times) == 0 { // A newer time zone database has moved the last time.
		return skip(b.Last.AsTime(), 0)
	}
	covered, err := c.coveredTimes(ctx, s, table, b, times)
	if err != nil {
		return err
	}
	numCovered := slices.IndexFunc(times, func(t time.Time) bool { return !covered[t.Unix()] })
	if numCovered < 0 {
		numCovered = len(times)
	}
	if numCovered > 0 {
		return skip(times[numCovered-1], numCovered)
	}
	for _, t := range times[:min(len(times), int(b.Concurrency)-len(b.Active))] {
		if covered[t.Unix()] {
			break
		}
		firing := &weirv1.Firing{Time: timestamppb.New(t), Chain: []string{s.Name}, LogicalTime: timeToBackfill(s, table, t)}
		firing.LogicalTime.Backfill = true
		due := stateview.Due{
			Schedule: s.Name, Team: s.Team, User: s.User, Firing: firing, Request: s.Request, Names: s.Names, Starts: s.Starts, Earlier: s.Earlier, Backfill: b,
			CreatedAt: s.CreatedAt.AsTime(), LiveInputs: s.LiveInputs,
		}
		if err := c.submitFiring(ctx, due); err != nil {
			return err
		}
	}
	return nil
}

// backfillCursor returns the time after which a backfill has neither started nor skipped any run.
func backfillCursor(b *weirv1.Backfill) time.Time {
	if b.Cursor == nil {
		return b.First.AsTime().Add(-time.Second)
	}
	return b.Cursor.AsTime()
}

// markBackfill makes a run part of a backfill. Its priority is one level below the workflow's, so that the schedule's
// current runs are placed first.
func markBackfill(run *weirv1.Run, due stateview.Due) {
	run.Backfill, run.FiredAt, run.Cause, run.Fresh = due.Backfill.Id, due.Firing.Time, "a backfill", run.Fresh || due.Backfill.Rerun
	run.Priority = max(cmp.Or(run.Priority, weirv1.Priority_PRIORITY_NORMAL)-1, weirv1.Priority_PRIORITY_LOW)
}
