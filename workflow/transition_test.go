package workflow

import (
	"fmt"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

var epoch = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// TestStepTransitions specifies the result of each event in each state. A rejected event must change nothing.
func TestStepTransitions(t *testing.T) {
	const states = "waiting queued running succeeded failed skipped cancelled"
	events := []struct {
		name       string
		transition func(*weirv1.Run) error
		// to lists the new state for each of states; "-" means that the event is rejected.
		to string
	}{
		{"start", func(r *weirv1.Run) error { return StartStep(r, "a", epoch) }, "- running - - - - -"},
		{"succeed", func(r *weirv1.Run) error { return SucceedStep(r, "a", nil, epoch) }, "- succeeded succeeded - - - -"},
		{"fail with an attempt left", func(r *weirv1.Run) error { return failStepA(r, 2, false) }, "failed queued queued - - - -"},
		{"fail permanently", func(r *weirv1.Run) error { return failStepA(r, 2, true) }, "failed failed failed - - - -"},
		{"fail the last attempt", func(r *weirv1.Run) error { return failStepA(r, 1, false) }, "failed failed failed - - - -"},
		{"cancel the run", func(r *weirv1.Run) error { return Cancel(r, epoch) }, "cancelled cancelled cancelled succeeded failed skipped cancelled"},
	}
	for _, event := range events {
		for i, from := range strings.Fields(states) {
			want := strings.Fields(event.to)[i]
			t.Run(event.name+" when "+from, func(t *testing.T) {
				step := &weirv1.Step{Name: "a", State: stateNamed(t, from), Attempt: 1, MaxAttempts: 1}
				run := &weirv1.Run{Id: "r", State: weirv1.RunState_RUN_STATE_RUNNING, Steps: []*weirv1.Step{step}}
				err := event.transition(run)
				if wantErr := want == "-"; (err != nil) != wantErr {
					t.Fatalf("got error %v, want rejection: %v", err, wantErr)
				}
				if want == "-" {
					want = from
				}
				if got := stateName(step.State); got != want {
					t.Errorf("became %s, want %s", got, want)
				}
				if ended := StepEnded(step.State) && stateName(step.State) != from; ended != (step.EndedAt != nil) {
					t.Errorf("ended at %v", step.EndedAt)
				}
			})
		}
	}
}

func failStepA(run *weirv1.Run, maxAttempts uint32, permanent bool) error {
	run.Steps[0].MaxAttempts = maxAttempts
	return FailStep(run, "a", &weirv1.Failure{
		Step: "a", Message: "no luck", Task: &weirv1.Task{Exit: &weirv1.Exit{Permanent: permanent}},
	}, epoch)
}

func stateNamed(t *testing.T, name string) weirv1.StepState {
	value, ok := weirv1.StepState_value["STEP_STATE_"+strings.ToUpper(name)]
	if !ok {
		t.Fatalf("no state %s", name)
	}
	return weirv1.StepState(value)
}

func TestRetriesBackOffExponentially(t *testing.T) {
	step := &weirv1.Step{Name: "a", State: weirv1.StepState_STEP_STATE_QUEUED, Attempt: 1, MaxAttempts: 9, Restarts: 3}
	run := &weirv1.Run{State: weirv1.RunState_RUN_STATE_RUNNING, Steps: []*weirv1.Step{step}}
	var backoffs []string
	for now := epoch; step.State != weirv1.StepState_STEP_STATE_FAILED; now = step.NotBefore.AsTime() {
		if err := FailStep(run, "a", &weirv1.Failure{Message: "no luck"}, now); err != nil {
			t.Fatal(err)
		}
		if step.State == weirv1.StepState_STEP_STATE_QUEUED {
			backoffs = append(backoffs, step.NotBefore.AsTime().Sub(now).String())
			if step.Restarts != 0 {
				t.Errorf("attempt %d begins with %d restarts used", step.Attempt, step.Restarts)
			}
		}
	}
	if got, want := fmt.Sprint(backoffs), "[1s 2s 4s 8s 16s 32s 1m0s 1m0s]"; got != want {
		t.Errorf("got backoffs %s, want %s", got, want)
	}
	if step.Attempt != 9 || run.Failure.GetMessage() != "no luck" || step.Reason != "no luck" {
		t.Errorf("ended in attempt %d with failure %v, reason %q", step.Attempt, run.Failure, step.Reason)
	}
}
