package wording

import (
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Run reports the state of a run, and why it failed.
func (w Writer) Run(run *weirv1.Run) string {
	message := w(RunState, strings.TrimPrefix(run.State.String(), "RUN_STATE_"))
	if run.Failure != nil {
		message += w(RunFailure, run.Failure.Step, run.Failure.Message)
	}
	return message
}

// Step reports the state of a step, and its reason.
func (w Writer) Step(step *weirv1.Step) string {
	return w(StepState, step.Name, strings.TrimPrefix(step.State.String(), "STEP_STATE_"), step.Reason)
}

// StepChange returns the state and the reason that an event of Writer.Step reports. ok is false for other events.
func StepChange(event *weirv1.Event) (state weirv1.StepState, reason string, ok bool) {
	args := StepState.Find(event.GetMessage())
	if args == nil || event.GetKind() != weirv1.EventKind_EVENT_KIND_STEP {
		return 0, "", false
	}
	return weirv1.StepState(weirv1.StepState_value["STEP_STATE_"+args[1]]), args[2], true
}

// Child reports the result of a child run of a step.
func (w Writer) Child(step *weirv1.Step, child *weirv1.Child) string {
	if child.Pruned {
		return w(ChildPruned, step.Name, child.Number, child.Reason)
	}
	message := w(ChildState, step.Name, child.Number, strings.TrimPrefix(child.State.String(), "RUN_STATE_"))
	if score := child.Outputs[step.Children.Score]; score != "" {
		message += w(ChildScore, step.Children.Score, score)
	}
	if child.Reason != "" {
		message += w(Reason, child.Reason)
	}
	return message
}

// Exit reports how a process exited, as a phrase that follows the name of the process.
func (w Writer) Exit(exit *weirv1.Exit) string {
	switch message := exit.GetMessage(); {
	case exit.GetOutOfMemory():
		return w(OutOfMemory, message)
	case exit.GetSignal() != "":
		return w(Killed, exit.GetSignal(), message)
	case exit.GetCode() != 0:
		return w(Exited, exit.GetCode(), message)
	case message != "":
		return w(Reported, message)
	}
	return w(Ended)
}

// By names the user who caused an event, if there is one.
func (w Writer) By(user string) string {
	if user == "" {
		return ""
	}
	return w(ByUser, user)
}
