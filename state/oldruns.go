package state

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// exactEdition is the oldest edition whose results the nodes of log format 12 reproduce. A later format needs its own value.
const exactEdition edition.Edition = 8

// markOldRun marks the steps of a run of an older edition as not exact when they compute. before has their earlier states,
// since the first entry after an upgrade may already end a step.
func (c change) markOldRun(run *weirv1.Run, before []weirv1.StepState) {
	e := max(edition.Edition(run.Edition), edition.First)
	if !c.Has(rules.Chains) || e >= exactEdition {
		return
	}
	for i, step := range run.Steps {
		isRunning := step.State == weirv1.StepState_STEP_STATE_RUNNING || before[i] == weirv1.StepState_STEP_STATE_RUNNING
		if isRunning && step.NotExact == nil && followsEdition(step) {
			message := fmt.Sprintf("the run has edition %d, but this release computes it by the rules of edition %d", e, exactEdition)
			step.NotExact = &weirv1.NotExact{Message: message}
		}
	}
}

// followsEdition reports whether Weir's rules determine the result of a step. Those of a plain command are the user's.
func followsEdition(step *weirv1.Step) bool {
	traits := workflow.TraitsOf(step.Operator)
	return len(step.Groups) > 0 && !traits.Deploys && (!traits.RunsCommand || step.Reproducible)
}
