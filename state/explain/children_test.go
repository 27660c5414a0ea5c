package explain

import (
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestSweepWithoutAScoreIsNotToBeRetried(t *testing.T) {
	for _, pruned := range []bool{true, false} {
		run := &weirv1.Run{State: weirv1.RunState_RUN_STATE_FAILED, Failure: &weirv1.Failure{Step: "trial"}, Steps: []*weirv1.Step{{
			Name: "trial", Children: &weirv1.Children{Loop: true, Best: "lowest", Score: "loss", List: []*weirv1.Child{
				{State: weirv1.RunState_RUN_STATE_SUCCEEDED, Outputs: map[string]string{"loss": "NaN"}},
				{State: weirv1.RunState_RUN_STATE_CANCELLED, Pruned: pruned},
			}},
		}}}
		advice := Explain(Facts{Run: run}).Advice
		if slices.ContainsFunc(advice, func(a *weirv1.Advice) bool { return a.Kind == "retry" }) == pruned {
			t.Errorf("pruned %t: %v", pruned, advice)
		}
	}
}

func TestRetryNotesThatCodeIsUnchanged(t *testing.T) {
	step := &weirv1.Step{Operator: "command", State: weirv1.StepState_STEP_STATE_QUEUED}
	run := &weirv1.Run{Number: 12, Code: []*weirv1.CodeFolder{{}}, Steps: []*weirv1.Step{step}}
	if got := SubmittedCode(run); !strings.Contains(got, "--from-run 12") {
		t.Errorf("got %q", got)
	}
	step.State = weirv1.StepState_STEP_STATE_SUCCEEDED
	if got := SubmittedCode(run); got != "" {
		t.Errorf("no code runs again, but got %q", got)
	}
}
