package state_test

import (
	"reflect"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
)

func TestCensusCountsWhatIsThere(t *testing.T) {
	l := newLog()
	l.must(t, nodeJoined("n1"))
	l.must(t, nodeJoined("n2"))
	l.must(t, nodeLost("n2"))
	l.export(t, "A")
	l.must(t, serving("deployment/d/1/serve/0/1", 1, ""))
	l.must(t, submit("B", commandStep("first"), commandStep("second", "first")))
	want := state.Census{
		Runs:      map[weirv1.RunState]int{weirv1.RunState_RUN_STATE_RUNNING: 1},
		Steps:     map[weirv1.StepState]int{weirv1.StepState_STEP_STATE_QUEUED: 1, weirv1.StepState_STEP_STATE_WAITING: 1},
		Connected: 1, Lost: 1,
	}
	if got := l.Census(); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// Whoever counts news must not count anything twice, or miss the loss of a replica that no run waits for.
func TestEntryTellsItsNewsOnce(t *testing.T) {
	l := newLog()
	l.must(t, nodeJoined("n1"))
	l.export(t, "A")
	const replica = "deployment/d/1/serve/0/1"
	end := l.apply(serving(replica, 1, "")).News
	if last := end[len(end)-1]; last.Run != 1 || last.Ended != weirv1.RunState_RUN_STATE_SUCCEEDED || last.Event.Message != "run succeeded" {
		t.Errorf("the end of the run is told as %v", end)
	}
	lost := taskStatus(replica, weirv1.TaskState_TASK_STATE_LOST, &weirv1.Exit{Signal: "SIGKILL"}, nil)
	runEvent := l.apply(lost).News
	if len(runEvent) != 1 || runEvent[0].Run != 0 || runEvent[0].Event.Message != "serve 0 on n1 was killed by SIGKILL" {
		t.Errorf("the loss of a replica is told as %v", runEvent)
	}
	if again := l.apply(lost).News; len(again) != 0 {
		t.Errorf("it is told again: %v", again)
	}
}
