package workflows

import (
	"context"
	"errors"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/job/exact"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/job/journal"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runview"
)

var errNoJournal = errors.New("its result is from a run that was removed, together with its journal; run the step again without the cache")

// scriptOrigin is originOf for a reproducible command. A rejected revision has no steps worth keeping, so its fork
// continues the same job as it did.
func (c *call) scriptOrigin(ctx context.Context, parent *weirv1.Run, trunk *weirv1.Step) (*weirv1.Run, *weirv1.Step) {
	if !fork.IsRejected(parent, trunk) {
		return c.originOf(ctx, parent, trunk)
	}
	earlier, err := c.runs().Find(ctx, parent.Fork.Run)
	if err != nil || access.TeamName(earlier.Team) != access.TeamName(parent.Team) {
		return nil, nil
	}
	return c.scriptOrigin(ctx, earlier, runview.Step(earlier, trunk.Name))
}

// planScriptFork plans the fork of a reproducible command. It resolves request.AtEnd into request.At.
func (c *call) planScriptFork(
	ctx context.Context, parent *weirv1.Run, trunk *weirv1.Step, settings fork.Settings, request *weirv1.ForkRequest,
) (plan *fork.Branch, err error) {
	origin, job := c.scriptOrigin(ctx, parent, trunk)
	if origin == nil {
		return nil, errNoJournal
	}
	if settings.Last, err = journal.Of(c.Blobs(), origin, job).LastStep(ctx); err != nil {
		return nil, err
	}
	refusesLoss := edition.Edition(origin.Edition).Has(edition.LostState) && !exact.AcceptsLostState(trunk.Config)
	if loss := exact.UnsettledLoss(trunk); loss != nil && refusesLoss { // The later steps ran without that state.
		settings.Last = min(settings.Last, exact.FirstAffectedStep(loss)-1)
	}
	end := settings.Last
	if fork.IsRejected(parent, trunk) {
		end, settings.HasNewCode = parent.Fork.At, true
	}
	if request.AtEnd {
		request.At = end
	}
	settings.HasSucceeded = trunk.State == weirv1.StepState_STEP_STATE_SUCCEEDED
	settings.Edition = edition.Edition(origin.Edition)
	return fork.PlanScript(settings, request)
}

// inheritJournal gives the fork of a reproducible command the journal of its parent, and a checkpoint with the metrics up
// to it.
func (c *call) inheritJournal(ctx context.Context, plan *fork.Branch, run, parent *weirv1.Run, forked *weirv1.Step, request *weirv1.ForkRequest) error {
	origin, trunk := c.scriptOrigin(ctx, parent, forked)
	if origin == nil {
		return errNoJournal
	}
	checkpoints, err := c.inheritableCheckpoints(ctx, run, parent, origin, trunk)
	if err != nil {
		return err
	}
	f := run.Fork
	if request.AcceptChanges {
		f.Checkpoint, err = journal.NewestCheckpoint(ctx, c.Blobs(), checkpoints, f.At+1)
		f.At = f.Checkpoint.GetCommittedStep()
	} else { // The checkpoint precedes the last shared step, so that repeating at least this step verifies what was restored.
		f.Checkpoint, err = journal.NewestCheckpoint(ctx, c.Blobs(), checkpoints, f.At)
	}
	if err != nil {
		return err
	}
	f.Record = &weirv1.ParentRecord{Number: origin.Number, LastStep: f.At, LastRequiredStep: f.At}
	if difference := trunk.Replay.GetDifference(); difference != nil { // The parent is known not to repeat its later steps.
		f.Record.LastRequiredStep = min(f.At, difference.Step-1)
	}
	if mark := trunk.NotExact; mark != nil && mark.FirstStep <= f.At {
		f.Record.LastRequiredStep = min(f.Record.LastRequiredStep, mark.FirstStep-1)
		runview.Step(run, f.Step).NotExact = &weirv1.NotExact{FirstStep: mark.FirstStep, Message: exact.Inherited(origin.Number, mark.Message)}
	}
	fork.InheritCode(f, origin, trunk, plan.IsRevised, request.AcceptChanges)
	return c.copyScriptRecords(ctx, run, origin, trunk)
}

// copyScriptRecords copies the journal up to a fork's step, and the metrics up to its checkpoint.
func (c *call) copyScriptRecords(ctx context.Context, run, origin *weirv1.Run, trunk *weirv1.Step) error {
	f := run.Fork
	if err := journal.Of(c.Blobs(), origin, trunk).CopyTo(ctx, run.Id+"/"+f.Step, f.At); err != nil || f.Checkpoint == nil {
		return err
	}
	return series.Copy(ctx, c.Blobs(), origin.Id, trunk.Name, run.Id, f.Step, f.Checkpoint.GetCommittedStep())
}
