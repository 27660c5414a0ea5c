package state

import (
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// keepOutputs records the outputs that a retry has reset (RS4). before holds the steps before the retry, in the same order,
// and outputs those of the run.
func (c change) keepOutputs(run *weirv1.Run, before []*weirv1.Step, outputs map[string]string) {
	if !c.Has(rules.KeptResults) {
		return
	}
	if len(outputs) > 0 {
		run.EarlierOutputs = outputs
	}
	for i, step := range run.Steps {
		if step == before[i] {
			continue
		}
		step.EarlierOutputs = before[i].EarlierOutputs
		if before[i].State == weirv1.StepState_STEP_STATE_SUCCEEDED {
			step.EarlierOutputs = workflow.StepOutputs(before[i])
		}
	}
}

// releaseOutputs drops the earlier outputs that have been replaced.
func releaseOutputs(run *weirv1.Run) {
	if run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
		run.EarlierOutputs = nil
	}
	for _, step := range run.Steps {
		if step.State == weirv1.StepState_STEP_STATE_SUCCEEDED {
			step.EarlierOutputs = nil
		}
	}
}

// removeCheckpoints unlists the checkpoints of a finished run. The leader then deletes their files.
func (c change) removeCheckpoints(id string) error {
	run := c.run(id)
	if run == nil {
		return fmt.Errorf("%w: run %s", rules.ErrNotFound, id)
	}
	isNeeded := c.NeedsFiles
	if c.Has(rules.KeptModels) {
		isNeeded = c.IsActivelyUsed
	}
	if isNeeded(id) || c.IsReused(run.Number) {
		return fmt.Errorf("%w: the checkpoints of run %d cannot be removed: an active run needs them; wait for it to finish", rules.ErrInvalid, run.Number)
	}
	c.dropCheckpointsOf(run)
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(saved *weirv1.Checkpoint) bool { return strings.HasPrefix(saved.Training, id+"/") })
	c.touch(run)
	return nil
}
