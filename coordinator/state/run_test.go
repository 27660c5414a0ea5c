package state

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestParseStepEventInvertsDescribeStep(t *testing.T) {
	for number := range weirv1.StepState_name {
		if number == 0 {
			continue
		}
		for _, reason := range []string{"", "command 0 on vm exited with code 1: no"} {
			step := &weirv1.Step{Name: "train", State: weirv1.StepState(number), Reason: reason}
			event := &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_STEP, Step: "train", Message: describeStep(step)}
			if got, gotReason, ok := ParseStepEvent(event); !ok || got != step.State || gotReason != reason {
				t.Errorf("%q parses as %v with reason %q", event.Message, got, gotReason)
			}
		}
	}
	for _, message := range []string{"train lets 3 of 9 go on", "run is running", "trainer succeeded"} {
		if _, _, ok := ParseStepEvent(&weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_STEP, Step: "train", Message: message}); ok {
			t.Errorf("%q parses as a step state", message)
		}
	}
}
