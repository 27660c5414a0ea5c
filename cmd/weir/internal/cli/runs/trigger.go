package runs

import (
	"context"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

// How long and how often 'weir schedule trigger' looks for its run, which the leader submits asynchronously.
const (
	triggerTimeout = 5 * time.Second
	triggerPoll    = 50 * time.Millisecond
)

// findSchedule returns a schedule, or nil if it cannot be read.
func findSchedule(ctx context.Context, client weirv1.ControlClient, name string) *weirv1.Schedule {
	response, err := client.ListSchedules(ctx, &weirv1.ListSchedulesRequest{Name: name})
	if err != nil || len(response.GetSchedules()) != 1 {
		return nil
	}
	return response.Schedules[0]
}

// describeTriggered describes the run of a trigger, as the continuation of a sentence. before is the schedule as it was
// before the trigger. The trigger has succeeded, so an error here only makes the description less specific.
func describeTriggered(ctx context.Context, client weirv1.ControlClient, name string, before *weirv1.Schedule) string {
	ctx, cancel := context.WithTimeout(ctx, triggerTimeout)
	defer cancel()
	firing := before.GetFirings() + 1
	// Stop if the schedule fires again, because it is then unclear which run belongs to this trigger.
	for s := findSchedule(ctx, client, name); before != nil && s.GetFirings() == firing; s = findSchedule(ctx, client, name) {
		if !slices.ContainsFunc(s.Waiting, func(f *weirv1.Firing) bool { return f.Number == firing }) {
			if response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: s.RunId}); err == nil && response.GetRun().GetFiring() == firing {
				return fmt.Sprintf(": run %d", s.RunNumber)
			}
			break
		}
		if s.Overlap != workflow.OverlapReplace && (s.RunState == weirv1.RunState_RUN_STATE_PENDING || s.RunState == weirv1.RunState_RUN_STATE_RUNNING) {
			return fmt.Sprintf(": its run is queued behind run %d", s.RunNumber)
		}
		if !wait.Sleep(ctx, triggerPoll) {
			break
		}
	}
	return fmt.Sprintf("; 'weir schedule runs %s' lists its runs", name)
}
