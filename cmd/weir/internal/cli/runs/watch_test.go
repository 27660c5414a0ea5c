package runs

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestStepLineShowsLastProcessFailure(t *testing.T) {
	step := &weirv1.Step{
		Name: "train", State: weirv1.StepState_STEP_STATE_RUNNING, StartedAt: timestamppb.Now(), Tasks: []*weirv1.Task{{Incarnation: 3}},
	}
	lost := func(step, message string) *weirv1.Event {
		return &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, Step: step, Message: message}
	}
	run := &weirv1.Run{Steps: []*weirv1.Step{step}, Events: []*weirv1.Event{
		lost("train", "worker 0 was killed by SIGKILL"), lost("train", "worker 0 ran out of memory"), lost("other", "worker 0 ended"),
	}}
	if lines := DescribeRun(run, nil, time.Now()); !strings.Contains(lines[1], "2 processes replaced, last: worker 0 ran out of memory") {
		t.Errorf("got %q", lines[1])
	}
}

func TestEveryReplacedProcessIsCounted(t *testing.T) {
	step := &weirv1.Step{Restarts: 1, Tasks: []*weirv1.Task{{Incarnation: 1}, {Incarnation: 3}, {Incarnation: 2}}}
	if n := countReplaced(step); n != 3 {
		t.Errorf("got %d", n)
	}
}
