package state

import (
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// reuseCached finishes queued steps with cached outputs. A step that has started in the meantime continues.
func (c change) reuseCached(steps []*weirv1.Reuse) error {
	for _, r := range steps {
		run := c.run(r.GetRunId())
		if run == nil {
			continue
		}
		for _, step := range run.Steps {
			if step.Name != r.Step || step.Attempt != r.Attempt || step.State != weirv1.StepState_STEP_STATE_QUEUED || !proc.IsUntouched(step) {
				continue
			}
			if r.Software != "" && c.Has(rules.Flow) {
				c.offerCached(run, step, r)
				break
			}
			if err := c.update(run, func() error {
				step.ReusedFrom = r.From
				c.setMetrics(run, step, r.Metrics, r.MetricSummaries)
				c.setHyperparameters(step, r.Hyperparameters)
				return workflow.SucceedStep(run, step.Name, r.Outputs, c.now)
			}); err != nil {
				return fmt.Errorf("%w: %w", rules.ErrInvalid, err)
			}
			break
		}
	}
	return nil
}
