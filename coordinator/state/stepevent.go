package state

import (
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// ParseStepEvent returns the step state and the reason in an event's message. It is the inverse of describeStep. ok is
// false for other events.
func ParseStepEvent(event *weirv1.Event) (state weirv1.StepState, reason string, ok bool) {
	rest, ok := strings.CutPrefix(event.GetMessage(), event.GetStep()+" ")
	if !ok || event.GetKind() != weirv1.EventKind_EVENT_KIND_STEP {
		return 0, "", false
	}
	verb, reason, _ := strings.Cut(rest, ": ")
	for number, name := range weirv1.StepState_name {
		if verbs[strings.TrimPrefix(name, "STEP_STATE_")] == verb {
			return weirv1.StepState(number), reason, true
		}
	}
	return 0, "", false
}
