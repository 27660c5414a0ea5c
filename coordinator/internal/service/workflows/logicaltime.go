package workflows

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/datetime/timetable"
	"github.com/weir-ml/weir/workflow"
)

// submittedTime returns the logical time of a submitted run: the requested one, or now. It is nil until all coordinators
// support logical times.
func (c *call) submittedTime(ctx context.Context, starts []*weirv1.Start, requested string) (*weirv1.LogicalTime, error) {
	table, err := timetable.New(starts)
	switch {
	case err != nil:
		return nil, err
	case requested == "" && !c.Has(state.RuleLogicalTime):
		return nil, nil
	case requested == "":
		return table.At(time.Now()), nil
	case !c.AwaitRule(ctx, state.RuleLogicalTime):
		return nil, errors.New("time: not supported until all coordinators are upgraded")
	}
	instant, err := table.ParseTime(requested)
	if err != nil {
		return nil, fmt.Errorf("time: %w", err)
	}
	return table.At(instant), nil
}

// inheritTime gives a run the logical time of the run that it derives from, unless the request has one.
// It reports whether the two differ. No results can be taken over then, because any program may have read the time.
func inheritTime(run, from *weirv1.Run, request *weirv1.SubmitRunRequest) (differs bool) {
	if request.GetTime() == "" && from.GetLogicalTime() != nil {
		run.LogicalTime = from.LogicalTime
	}
	return request.GetTime() != "" && !proto.Equal(run.LogicalTime, from.GetLogicalTime())
}

// firingTime returns the logical time of a firing's run.
func firingTime(due state.Due) (*weirv1.LogicalTime, error) {
	table, err := timetable.New(due.Starts)
	given := due.Firing.LogicalTime
	switch {
	case err != nil:
		return nil, err
	case given == nil:
		return table.At(due.Firing.Time.AsTime()), nil
	case given.Zone != "" && !table.HasCron(): // A workflow without intervals continues the one of the triggering run.
		return given, nil
	}
	logical := table.At(timetable.Instant(given))
	logical.Backfill = given.Backfill
	return logical, nil
}

// resolveTriggerTime replaces the time in a request by an RFC 3339 time, which the state can read without a zone.
func (c *call) resolveTriggerTime(ctx context.Context, request *weirv1.ChangeScheduleRequest) error {
	if request.GetTime() == "" {
		return nil
	}
	if request.Action != weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER {
		return status.Error(codes.InvalidArgument, "time: it applies only to the action trigger")
	}
	if err := c.RequireRule(ctx, state.RuleLogicalTime); err != nil {
		return err
	}
	_, table, err := c.readSchedule(ctx, request.Name)
	if err != nil {
		return err
	}
	instant, err := table.ParseTime(request.Time)
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "time: %v", err)
	}
	request.Time = table.Format(instant)
	return nil
}

// readSchedule returns a copy of a schedule, and its timetable.
func (c *call) readSchedule(ctx context.Context, name string) (s *weirv1.Schedule, table timetable.Timetable, err error) {
	if err := c.Read(ctx, func(m *state.Machine) { s = m.Schedule(name) }); err != nil {
		return nil, table, err
	}
	if s == nil {
		return nil, table, status.Errorf(codes.NotFound, "schedule %q not found", name)
	}
	table, err = timetable.New(s.Starts)
	return s, table, err
}

// nextInstant returns the scheduled time to commit now according to the schedule's catch_up, or the zero time.
func nextInstant(s *weirv1.Schedule, clock workflow.Clock, now time.Time) (instant time.Time, missed uint64) {
	if s.CatchUp != workflow.CatchUpAll {
		return clock.Last(s.Decided.AsTime(), now)
	}
	if next := clock.Next(s.Decided.AsTime()); !next.After(now) {
		return next, 0
	}
	return time.Time{}, 0
}
