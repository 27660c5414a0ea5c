package workflows

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/looppages"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow/loops"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// advanceLoops moves the windows of large loops and joins their outputs, until ctx is canceled. It is separate from
// startChildren, so that a slow blob store delays no other child runs.
func (c *call) advanceLoops(ctx context.Context) {
	warned := false
	for ctx.Err() == nil {
		var waiting []stateview.WaitingLoop
		changed := c.Watch(fsm.TopicChildren, func(m *state.Machine) { waiting = stateview.WaitingLoops(m) })
		if len(waiting) == 0 {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		advanced := false
		for _, w := range waiting {
			change, err := looppages.New(ownership.StoreOfRun(c.Term, w.Run)).Next(ctx, w)
			if err == nil {
				err = c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeLoop{ChangeLoop: change}})
			} else if !warned && ctx.Err() == nil { // Log once per outage.
				c.Logger().Warn("cannot read or store the items of a loop; retrying", "run", w.Run.Number, "step", w.Step.Name, "error", err)
				warned = true
			}
			advanced = advanced || err == nil
		}
		if advanced {
			warned = false
		} else {
			wait.Until(ctx, nil, time.Now().Add(consensus.RetryInterval))
		}
	}
}

// checkLoopRetry rejects the retry of a single item of a large loop that has not succeeded, because the loop would not
// see its result.
func checkLoopRetry(parent *weirv1.Run, step string) error {
	s := runview.Step(parent, step)
	if !loops.IsLarge(s.GetChildren()) || s.State == weirv1.StepState_STEP_STATE_SUCCEEDED {
		return nil
	}
	return status.Errorf(codes.FailedPrecondition, "step %s of run %d: the items of a large loop cannot be retried separately; "+
		"when the run has finished, retry all failed items with 'weir run retry %[2]d'", step, parent.Number)
}
