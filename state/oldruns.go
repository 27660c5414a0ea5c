package state

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// exactEdition is the oldest edition whose results the nodes of log format 12 reproduce. A later format needs its own value.
const exactEdition edition.Edition = 8

// oldRunMark returns Run.not_exact for a run of an older edition that has computed since the upgrade, or "". before has the
// earlier states of its steps, since the first entry after an upgrade may already end one.
//
// The steps stay unmarked, because a marked script would not start over after a restore that loses state.
func (c change) oldRunMark(run *weirv1.Run, before []weirv1.StepState) string {
	if !c.Has(rules.Chains) || edition.Edition(run.Edition) >= exactEdition {
		return ""
	}
	hasComputed := run.NotExact != ""
	for i, step := range run.Steps {
		isRunning := step.State == weirv1.StepState_STEP_STATE_RUNNING || before[i] == weirv1.StepState_STEP_STATE_RUNNING
		hasComputed = hasComputed || (isRunning && followsEdition(step))
	}
	if !hasComputed {
		return ""
	}
	return "it has the edition of a release before 1.3.0, and its results may differ slightly from what that release would have computed"
}

// followsEdition reports whether Weir's rules determine the result of a step. Those of a plain command are the user's.
func followsEdition(step *weirv1.Step) bool {
	traits := workflow.TraitsOf(step.Operator)
	return len(step.Groups) > 0 && !traits.Deploys && (!traits.RunsCommand || step.Reproducible)
}
