package exact

import weirv1 "github.com/weir-ml/weir/api/weir/v1"

// RepeatsException reports whether another start of a step would fail as its current one has: an earlier start of the attempt
// raised the same exception after the same training step, the steps in between matched, and no restore can be the cause.
func RepeatsException(step *weirv1.Step, current *weirv1.ScriptException) bool {
	earlier := step.CommandProgress.GetException()
	isSame := earlier.GetException() == current.Exception && earlier.GetLastStep() == current.LastStep
	isEarlierStart := earlier.GetAttempt() == current.Attempt && earlier.GetIncarnation() < current.Incarnation
	resumption := step.CommandProgress.GetResumption()
	mayBeDueToRestore := resumption != nil && resumption.FailingStep != current.LastStep && !resumption.Cautious
	return isSame && isEarlierStart && current.LastStep > 0 && step.NotExact == nil && !mayBeDueToRestore
}
