package coordinator

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/training/ledger"
	"github.com/weir-ml/weir/workflow"
)

// addLedgers says where the time of the trainings of a run went: by what their workers have just told, or have stored last.
func (t *term) addLedgers(ctx context.Context, run *weirv1.Run, told []*weirv1.Progress) {
	for _, step := range run.GetSteps() {
		if !workflow.TraitsOf(step.GetOperator()).Trains || step.GetStartedAt() == nil || step.GetReusedFrom() != "" {
			continue
		}
		for _, p := range told {
			if p.GetStep() == step.GetName() && (step.GetEndedAt() == nil || p.GetVersion() == p.GetTotalVersions()) {
				step.Ledger = p.GetLedger()
			}
		}
		if step.Ledger == nil {
			content, err := series.Ledger(ctx, t.blobs, run.GetId(), step.GetName())
			if err == nil && content != nil {
				var stored *ledger.Ledger
				if stored, err = ledger.Decode(content); err == nil {
					step.Ledger = stored.Report()
				}
			}
			if err != nil && ctx.Err() == nil {
				t.logger.Warn("cannot read the time breakdown of a training job", "run", run.GetNumber(), "step", step.GetName(), "error", err)
			}
		}
		if step.Ledger != nil {
			ledger.Explain(step.Ledger, run.GetEvents())
		}
	}
}
