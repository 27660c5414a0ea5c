package state_test

import (
	"reflect"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/workflow/wording"
)

func TestCensusCountsRunsStepsAndNodes(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.mustApply(t, nodeJoined("n2"))
	l.mustApply(t, nodeLost("n2"))
	l.export(t, "A")
	l.mustApply(t, servingEntry("deployment/d/1/serve/0/1", 1, ""))
	l.mustApply(t, submit("B", commandStep("first"), commandStep("second", "first")))
	want := state.Census{
		WithheldGPUs: map[string][]*weirv1.WithheldGpu{},
		Runs:         map[weirv1.RunState]int{weirv1.RunState_RUN_STATE_RUNNING: 1},
		Steps:        map[weirv1.StepState]int{weirv1.StepState_STEP_STATE_QUEUED: 1, weirv1.StepState_STEP_STATE_WAITING: 1},
		Connected:    1, Lost: 1,
	}
	if got := l.Census(); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// Metrics count events, so each must be emitted exactly once, including the loss of a replica that no run waits for.
func TestEventsAreEmittedOnce(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	l.export(t, "A")
	const replica = "deployment/d/1/serve/0/1"
	end := l.apply(servingEntry(replica, 1, "")).Events
	if last := end[len(end)-1]; last.Run != 1 || last.Ended != weirv1.RunState_RUN_STATE_SUCCEEDED || wording.Display(last.Event.Message) != "run succeeded" {
		t.Errorf("events for the end of the run: %v", end)
	}
	lost := taskStatus(replica, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil)
	events := l.apply(lost).Events
	if len(events) != 1 || events[0].Run != 0 || wording.Display(events[0].Event.Message) != "serve 0 on n1 was killed by SIGKILL" {
		t.Errorf("events for the loss of a replica: %v", events)
	}
	if repeated := l.apply(lost).Events; len(repeated) != 0 {
		t.Errorf("a repeated status emitted %v", repeated)
	}
}
