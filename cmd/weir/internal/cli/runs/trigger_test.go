package runs

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// firedSchedule is a cluster with one schedule, whose last run belongs to firing 4.
type firedSchedule struct {
	weirv1.ControlClient
	schedule *weirv1.Schedule
}

func (f firedSchedule) ListSchedules(context.Context, *weirv1.ListSchedulesRequest, ...grpc.CallOption) (*weirv1.ListSchedulesResponse, error) {
	return &weirv1.ListSchedulesResponse{Schedules: []*weirv1.Schedule{f.schedule}}, nil
}

func (firedSchedule) GetRun(context.Context, *weirv1.GetRunRequest, ...grpc.CallOption) (*weirv1.GetRunResponse, error) {
	return &weirv1.GetRunResponse{Run: &weirv1.Run{Firing: 4}}, nil
}

func TestTriggerNamesOnlyItsOwnRun(t *testing.T) {
	const unknown = "; 'weir schedule runs nightly' lists its runs"
	for name, test := range map[string]struct {
		before, after uint64
		waiting       []*weirv1.Firing
		want          string
	}{
		"started":    {3, 4, nil, ": run 12"},
		"queued":     {4, 5, []*weirv1.Firing{{Number: 5}}, ": its run is queued behind run 12"},
		"dropped":    {4, 5, nil, unknown},
		"concurrent": {3, 5, nil, unknown},
	} {
		client := firedSchedule{schedule: &weirv1.Schedule{Firings: test.after, Waiting: test.waiting, RunNumber: 12, RunState: weirv1.RunState_RUN_STATE_RUNNING}}
		if got := describeTriggered(t.Context(), client, "nightly", &weirv1.Schedule{Firings: test.before}); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
