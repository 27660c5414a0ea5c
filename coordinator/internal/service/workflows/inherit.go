package workflows

import (
	"cmp"
	"context"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// originOf returns the run and the step that hold the checkpoints and metrics of a training step. This is the step
// itself, or the earlier step whose result it reused. It returns nil if they are gone.
func (c *call) originOf(ctx context.Context, run *weirv1.Run, step *weirv1.Step) (*weirv1.Run, *weirv1.Step) {
	number, name, isReused := strings.Cut(step.ReusedFrom, "/")
	if !isReused {
		return run, step
	}
	source, err := c.runs().Find(ctx, number)
	if err != nil || access.TeamName(source.Team) != access.TeamName(run.Team) {
		return nil, nil // That run was removed.
	}
	original := runview.Step(source, name)
	if original.GetOutputs()["digest"] != step.Outputs["digest"] {
		return nil, nil // It has been retried since.
	}
	return source, original
}

// inheritRecord gives a fork two things from its parent: the metrics against which repeated steps are compared, and the
// job that supplies the initial values. origin and trunk are the result of originOf.
func (c *call) inheritRecord(ctx context.Context, plan *fork.Branch, run, origin *weirv1.Run, trunk *weirv1.Step) (err error) {
	if origin == nil {
		run.Fork.Record = &weirv1.ParentRecord{Number: run.Fork.Number}
		return nil
	}
	record := &weirv1.ParentRecord{Number: origin.Number, LastRequiredStep: plan.LastRequired}
	if c.isOwnTeam(origin) {
		record.Training = origin.Id + "/" + trunk.Name
	}
	if trunk.Replay.GetDifference() != nil { // The parent is known not to repeat its own steps.
		record.LastRequiredStep = 0
	}
	source := series.Source{Run: origin.Id, Step: trunk.Name, Lineage: trunk.Assignment.GetLineage(), Checkpoint: trunk.Checkpoint.GetVersion()}
	record.LastStep, err = series.CopyRecord(ctx, c.Blobs(), source, run.Id, run.Fork.Step, plan.LastShared)
	run.Fork.Record = record
	return err
}

// inheritCheckpoint lets a fork's training step start from a checkpoint of its parent, with the metrics up to that
// checkpoint. If there is no checkpoint, the step reaches the same state from step 0. origin and trunk are the result of
// originOf.
func (c *call) inheritCheckpoint(
	ctx context.Context, plan *fork.Branch, run *weirv1.Run, branch *weirv1.Step, parent, origin *weirv1.Run, trunk *weirv1.Step,
) error {
	checkpoints, err := c.inheritableCheckpoints(ctx, run, parent, origin, trunk)
	if err != nil || len(checkpoints) == 0 {
		return err
	}
	newest, best := plan.Start(checkpoints)
	for _, needed := range []*weirv1.Checkpoint{newest, cmp.Or(best, newest)} {
		if needed == nil {
			return nil
		}
		if gone, err := c.isCheckpointGone(ctx, needed.Manifest); gone || err != nil {
			return err
		}
	}
	run.Fork.Checkpoint, run.Fork.Best = newest, best
	branch.Checkpoint = proto.CloneOf(newest)
	branch.Software = trunk.Software
	branch.WorkingCopies = trunk.WorkingCopies
	branch.Checkpoint.CommittedAt = timestamppb.Now()
	branch.Checkpoint.Best = false
	return series.Copy(ctx, c.Blobs(), origin.Id, trunk.Name, run.Id, branch.Name, newest.Version)
}

// inheritableCheckpoints returns the checkpoints from which a fork may start. Some may be nil. origin and trunk are the
// result of originOf.
func (c *call) inheritableCheckpoints(ctx context.Context, run, parent, origin *weirv1.Run, trunk *weirv1.Step) ([]*weirv1.Checkpoint, error) {
	for name := range workflow.Upstream(run.Steps, run.Fork.Step) {
		if step := runview.Step(run, name); step.ReusedFrom == "" && !step.NeedsApproval && runview.Step(parent, name).GetOutputs() != nil {
			return nil, nil // It may produce other data this time.
		}
	}
	if !c.isOwnTeam(parent) {
		return nil, nil
	}
	checkpoints, err := c.runs().Checkpoints(ctx, origin.Id)
	if err != nil {
		return nil, err
	}
	checkpoints = slices.DeleteFunc(checkpoints, func(c *weirv1.Checkpoint) bool { return c.Training != origin.Id+"/"+trunk.Name })
	if from := origin.GetFork(); from.GetStep() == trunk.Name { // Its own checkpoints come last, so that its own best one wins.
		checkpoints = append([]*weirv1.Checkpoint{from.Checkpoint, from.Best}, checkpoints...)
	}
	return checkpoints, nil
}
