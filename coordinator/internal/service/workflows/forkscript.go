package workflows

import (
	"context"
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/run/exact"
	"github.com/weir-ml/weir/internal/run/journal"
	"github.com/weir-ml/weir/internal/run/runview"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/training/fork"
)

var errNoJournal = errors.New("its result is from a run that was removed, together with its journal; run the step again without the cache")

// planScriptFork plans the fork of a reproducible command.
func (c *call) planScriptFork(
	ctx context.Context, parent *weirv1.Run, trunk *weirv1.Step, settings fork.Settings, request *weirv1.ForkRequest,
) (plan *fork.Branch, err error) {
	origin, job := c.originOf(ctx, parent, trunk)
	if origin == nil {
		return nil, errNoJournal
	}
	if settings.Last, err = journal.Of(c.Blobs(), origin, job).LastStep(ctx); err != nil {
		return nil, err
	}
	settings.HasSucceeded = trunk.State == weirv1.StepState_STEP_STATE_SUCCEEDED
	settings.Edition = edition.Edition(origin.Edition)
	return fork.PlanScript(settings, request)
}

// inheritJournal gives the fork of a reproducible command the journal of its parent, and a checkpoint with the metrics up
// to it. origin and trunk are the result of originOf.
func (c *call) inheritJournal(ctx context.Context, run, parent, origin *weirv1.Run, trunk *weirv1.Step) error {
	if origin == nil {
		return errNoJournal
	}
	f := run.Fork
	f.Record = &weirv1.ParentRecord{Number: origin.Number, LastStep: f.At, LastRequiredStep: f.At}
	if difference := trunk.Replay.GetDifference(); difference != nil { // The parent is known not to repeat its later steps.
		f.Record.LastRequiredStep = min(f.At, difference.Step-1)
	}
	if mark := trunk.NotExact; mark != nil && mark.FirstStep <= f.At {
		f.Record.LastRequiredStep = min(f.Record.LastRequiredStep, mark.FirstStep-1)
		runview.Step(run, f.Step).NotExact = &weirv1.NotExact{FirstStep: mark.FirstStep, Message: exact.Inherited(origin.Number, mark.Message)}
	}
	if err := journal.Of(c.Blobs(), origin, trunk).CopyTo(ctx, run.Id+"/"+f.Step, f.At); err != nil {
		return err
	}
	checkpoints, err := c.inheritableCheckpoints(ctx, run, parent, origin, trunk)
	if err != nil {
		return err
	}
	// The checkpoint precedes the last shared step, so that repeating at least this step verifies what was restored.
	f.Checkpoint, err = journal.NewestCheckpoint(ctx, c.Blobs(), checkpoints, f.At)
	if err != nil || f.Checkpoint == nil {
		return err
	}
	return series.Copy(ctx, c.Blobs(), origin.Id, trunk.Name, run.Id, f.Step, f.Checkpoint.GetCommittedStep())
}
