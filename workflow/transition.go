package workflow

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

// stepTransitions are the legal transitions of a step. States without an entry are final, except for Retry.
var stepTransitions = map[weirv1.StepState][]weirv1.StepState{
	weirv1.StepState_STEP_STATE_WAITING: {
		weirv1.StepState_STEP_STATE_QUEUED,
		weirv1.StepState_STEP_STATE_SKIPPED,
		// A referenced output is missing or has the wrong type.
		weirv1.StepState_STEP_STATE_FAILED,
		weirv1.StepState_STEP_STATE_CANCELLED,
	},
	weirv1.StepState_STEP_STATE_QUEUED: {
		weirv1.StepState_STEP_STATE_RUNNING,
		// The result of a short task can arrive before its node reports that it is running.
		weirv1.StepState_STEP_STATE_SUCCEEDED,
		weirv1.StepState_STEP_STATE_QUEUED,
		// The step would move a name backward, or has nothing to learn.
		weirv1.StepState_STEP_STATE_SKIPPED,
		weirv1.StepState_STEP_STATE_FAILED,
		weirv1.StepState_STEP_STATE_CANCELLED,
	},
	weirv1.StepState_STEP_STATE_RUNNING: {
		weirv1.StepState_STEP_STATE_SUCCEEDED,
		// The next attempt, or the same attempt after a preemption.
		weirv1.StepState_STEP_STATE_QUEUED,
		weirv1.StepState_STEP_STATE_FAILED,
		weirv1.StepState_STEP_STATE_CANCELLED,
	},
}

// runTransitions are the legal transitions of a run. States without an entry are final, except for Retry.
var runTransitions = map[weirv1.RunState][]weirv1.RunState{
	weirv1.RunState_RUN_STATE_PENDING: {
		weirv1.RunState_RUN_STATE_RUNNING,
		weirv1.RunState_RUN_STATE_CANCELLED,
	},
	weirv1.RunState_RUN_STATE_RUNNING: {
		weirv1.RunState_RUN_STATE_SUCCEEDED,
		weirv1.RunState_RUN_STATE_FAILED,
		weirv1.RunState_RUN_STATE_CANCELLED,
	},
}

// StepEnded reports whether state is a final state of a step.
func StepEnded(state weirv1.StepState) bool { return len(stepTransitions[state]) == 0 }

// RunEnded reports whether state is a final state of a run.
func RunEnded(state weirv1.RunState) bool { return len(runTransitions[state]) == 0 }

// DefaultGrace is the time between SIGTERM and SIGKILL for a step that does not set "grace".
const DefaultGrace = 5 * time.Second

// MaxScriptGrace bounds the time to which a reproducible script can extend DefaultGrace in order to save.
const MaxScriptGrace = 15 * time.Minute

// Grace returns the grace period for a value of Step.grace_ms.
func Grace(graceMs uint64) time.Duration {
	return cmp.Or(time.Duration(graceMs)*time.Millisecond, DefaultGrace)
}

// Pause returns the backoff after the given attempt, counted from 1.
func Pause(attempt uint32) time.Duration {
	return backoff.Exponential{Initial: time.Second, Max: time.Minute}.Delay(int(attempt))
}

// transitionStep moves a step to a new state and updates its timestamps. An illegal transition is an error and changes
// nothing.
func transitionStep(step *weirv1.Step, to weirv1.StepState, now time.Time) error {
	if !slices.Contains(stepTransitions[step.State], to) {
		return fmt.Errorf("step %s is %s and cannot become %s", step.Name, stateName(step.State), stateName(to))
	}
	step.State = to
	step.Yield = nil
	switch {
	case to == weirv1.StepState_STEP_STATE_QUEUED:
		step.QueuedAt = timestamppb.New(now)
		step.StartedAt = nil
	case to == weirv1.StepState_STEP_STATE_RUNNING:
		step.StartedAt = timestamppb.New(now)
	case StepEnded(to):
		step.EndedAt, step.Cached = timestamppb.New(now), nil
	}
	return nil
}

func transitionRun(run *weirv1.Run, to weirv1.RunState, now time.Time) error {
	if !slices.Contains(runTransitions[run.State], to) {
		return fmt.Errorf("run %s is %s and cannot become %s", run.Id, runStateName(run.State), runStateName(to))
	}
	run.State = to
	if to == weirv1.RunState_RUN_STATE_RUNNING {
		run.StartedAt = timestamppb.New(now)
	}
	if RunEnded(to) {
		run.EndedAt = timestamppb.New(now)
	}
	return nil
}

func findStep(run *weirv1.Run, name string) (*weirv1.Step, error) {
	for _, step := range run.Steps {
		if step.Name == name {
			return step, nil
		}
	}
	return nil, fmt.Errorf("run %s has no step %q", run.Id, name)
}

// StartStep records that all tasks of a queued step are running.
func StartStep(run *weirv1.Run, name string, now time.Time) error {
	step, err := findStep(run, name)
	if err != nil {
		return err
	}
	if err := transitionStep(step, weirv1.StepState_STEP_STATE_RUNNING, now); err != nil {
		return err
	}
	step.Reason = "" // It explained why the step was waiting.
	if step.Checkpoint == nil {
		step.WorkedMs = 0 // Without a checkpoint the step starts over, so it gets its full timeout again.
	}
	return nil
}

// RequeueStep puts a preempted step back in the queue within the same attempt. The time that it has run counts toward
// its timeout. The caller must stop its tasks.
func RequeueStep(run *weirv1.Run, name, reason string, now time.Time) error {
	step, err := findStep(run, name)
	if err != nil {
		return err
	}
	elapsed := Worked(step, now)
	if err := transitionStep(step, weirv1.StepState_STEP_STATE_QUEUED, now); err != nil {
		return err
	}
	step.WorkedMs, step.Reason = uint64(elapsed.Milliseconds()), reason
	return nil
}

// Worked returns how long the current attempt of a step has run, excluding time in the queue.
func Worked(step *weirv1.Step, now time.Time) time.Duration {
	worked := time.Duration(step.GetWorkedMs()) * time.Millisecond
	if step.GetStartedAt() == nil {
		return worked
	}
	if step.EndedAt != nil {
		now = step.EndedAt.AsTime()
	}
	return worked + max(now.Sub(step.StartedAt.AsTime()), 0)
}

// SucceedStep completes a step and publishes its outputs, given as JSON, atomically and exactly once: a second call is
// an error and changes nothing. The caller must call Proceed afterward.
func SucceedStep(run *weirv1.Run, name string, outputs map[string]string, now time.Time) error {
	step, err := findStep(run, name)
	if err != nil {
		return err
	}
	if err := transitionStep(step, weirv1.StepState_STEP_STATE_SUCCEEDED, now); err != nil {
		return err
	}
	step.Outputs = outputs
	step.Reason = ""
	return nil
}

// SkipStep skips a queued step. The caller must call Proceed afterward.
func SkipStep(step *weirv1.Step, reason string, now time.Time) error {
	if err := transitionStep(step, weirv1.StepState_STEP_STATE_SKIPPED, now); err != nil {
		return err
	}
	step.Reason = reason
	return nil
}

// FailStep ends the current attempt of a step. If attempts remain and the failure is not permanent, the step is queued
// again after a backoff (Step.not_before), with its restart count reset. Otherwise the step fails, and so does the run
// after Proceed. The caller must stop the tasks of the attempt.
func FailStep(run *weirv1.Run, name string, failure *weirv1.Failure, now time.Time) error {
	step, err := findStep(run, name)
	if err != nil {
		return err
	}
	if isLastAttempt(step) || failure.GetTask().GetExit().GetPermanent() {
		if err := transitionStep(step, weirv1.StepState_STEP_STATE_FAILED, now); err != nil {
			return err
		}
		step.Reason = failure.GetMessage()
		if run.Failure == nil {
			run.Failure = failure
		}
		return nil
	}
	if err := transitionStep(step, weirv1.StepState_STEP_STATE_QUEUED, now); err != nil {
		return err
	}
	step.Reason = fmt.Sprintf("try %d of %d failed: %s", step.Attempt, step.MaxAttempts, failure.GetMessage())
	step.NotBefore = timestamppb.New(now.Add(Pause(step.Attempt)))
	step.Attempt++
	step.Restarts, step.WorkedMs = 0, 0
	return nil
}

// isLastAttempt reports whether a failure of the step would be final.
func isLastAttempt(step *weirv1.Step) bool {
	return step.Attempt >= step.MaxAttempts || step.State == weirv1.StepState_STEP_STATE_WAITING
}

// cancelledByUser is the reason of steps that were cancelled with their run.
const cancelledByUser = "the run was cancelled"

// Cancel cancels a run and its unfinished steps. Failure handlers still run, unless the run is cancelled a second time.
// The caller must stop the tasks and call Proceed.
func Cancel(run *weirv1.Run, now time.Time) error {
	isPendingHandler := func(s *weirv1.Step) bool { return s.OutlivesFailure && !StepEnded(s.State) }
	if run.State == weirv1.RunState_RUN_STATE_RUNNING && !run.Cancelling && slices.ContainsFunc(run.Steps, isPendingHandler) {
		run.Cancelling = true
		return nil
	}
	if err := transitionRun(run, weirv1.RunState_RUN_STATE_CANCELLED, now); err != nil {
		return err
	}
	for _, step := range run.Steps {
		if !StepEnded(step.State) {
			must(transitionStep(step, weirv1.StepState_STEP_STATE_CANCELLED, now))
			step.Reason = cancelledByUser
		}
	}
	return nil
}
