package workflows

import (
	"context"
	"fmt"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/intervals"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// submittedTime returns the logical time of a submitted run: the requested one, or now.
func submittedTime(starts []*weirv1.Start, requested string) (*weirv1.LogicalTime, error) {
	table, err := timetable.New(starts)
	switch {
	case err != nil:
		return nil, err
	case requested == "":
		return table.At(time.Now()), nil
	}
	instant, err := table.ParseTime(requested)
	if err != nil {
		return nil, fmt.Errorf("time: %w", err)
	}
	return table.At(instant), nil
}

// inheritTime gives a run the logical time of the run that it derives from, unless the request specifies a time. It
// reports whether the two runs' times differ. If they do, no results can be reused, because any program may have read the
// time.
func inheritTime(run, from *weirv1.Run, request *weirv1.SubmitRunRequest) (differs bool) {
	if request.GetTime() == "" && from.GetLogicalTime() != nil {
		run.LogicalTime = from.LogicalTime
	}
	return request.GetTime() != "" && !proto.Equal(run.LogicalTime, from.GetLogicalTime())
}

// firingTime returns the logical time of a firing's run.
func firingTime(due stateview.Due) (*weirv1.LogicalTime, error) {
	table, err := timetable.New(due.Starts, due.Earlier...)
	switch {
	case err != nil:
		return nil, err
	case due.Firing.LogicalTime == nil:
		return table.At(due.Firing.Time.AsTime()), nil
	}
	return intervals.Resolve(table, due.Firing.LogicalTime), nil
}

// resolveTriggerTime replaces the time in a request by an RFC 3339 time, which the state can read without a zone.
func (c *call) resolveTriggerTime(ctx context.Context, request *weirv1.ChangeScheduleRequest) error {
	if request.GetTime() == "" {
		return nil
	}
	if request.Action != weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER {
		return status.Error(codes.InvalidArgument, "time: it applies only to the action trigger")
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
	table, err = timetable.Of(s)
	return s, table, err
}
