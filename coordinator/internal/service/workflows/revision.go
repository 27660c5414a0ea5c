package workflows

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/job/journal"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// applyRevision writes the new code and arguments of a script's fork into its request, which has those of the parent.
func (c *call) applyRevision(request *weirv1.SubmitRunRequest, parent *weirv1.Run, trunk *weirv1.Step, code []*weirv1.CodeFolder) error {
	f := request.Fork
	switch {
	case trunk.Reproducible:
	case len(code)+len(f.Arguments) > 0 || f.AcceptChanges:
		return fmt.Errorf("only a reproducible script continues with new code or arguments; use 'weir submit FILE --from-run %d'", parent.Number)
	case f.AtEnd:
		return errors.New("--at is missing; give the last training step to keep, such as --at 100")
	}
	request.Code = slices.Clone(request.Code)
	for _, dir := range code {
		i := slices.IndexFunc(request.Code, func(old *weirv1.CodeFolder) bool { return old.GetName() == dir.GetName() })
		if i < 0 {
			return fmt.Errorf("the run has no code directory %q to replace; submit a new run", cmp.Or(dir.GetName(), "."))
		}
		request.Code[i] = dir
	}
	if len(f.Arguments) == 0 {
		return nil
	}
	compiled, _, err := c.recompile(parent)
	if err != nil {
		return err
	}
	command, err := fork.WithArguments(runview.Step(&weirv1.Run{Steps: compiled.Steps()}, trunk.Name).GetConfig(), f.Arguments)
	if err != nil {
		return err
	}
	request.Settings = map[string]string{trunk.Name + ".command": command}
	return applySettings(request)
}

// checkRevisionRetry refuses to retry a revision whose replay has differed. The retry would resume from a checkpoint of that
// replay, and so apply changes that nobody has accepted.
func checkRevisionRetry(run *weirv1.Run) error {
	step := runview.Step(run, run.Fork.GetStep())
	if !fork.IsRejected(run, step) || step.Replay.GetDifference() == nil {
		return nil
	}
	return fmt.Errorf("run %d: its code did not repeat the steps of run %d, so it cannot be retried; "+
		"use 'weir run fork %[1]d --step %[3]s' with --accept-changes, or with other code or arguments", run.Number, run.Fork.Number, step.Name)
}

// reproduceRevision lets the reproduction of a script whose first steps ran with other code start from the same checkpoint.
// If that is gone, the last code runs all steps, and the comparison shows whether it gives the same result.
func (c *call) reproduceRevision(ctx context.Context, run, original *weirv1.Run) error {
	f := original.Fork
	isSameJob := run.Spec == original.Spec && run.Edition == original.Edition && c.isOwnTeam(original)
	if len(fork.EarlierCode(original, f.Step)) == 0 || !isSameJob {
		return nil
	}
	intact, err := journal.NewestCheckpoint(ctx, c.Blobs(), []*weirv1.Checkpoint{f.Checkpoint}, f.At+1)
	if err != nil || intact == nil {
		return err
	}
	run.Fork = proto.CloneOf(f)
	if len(staleSteps(original)) > 0 { // The checkpoint depends on their outputs, which the last code need not give.
		var computed []string
		for _, step := range original.Steps {
			if step.ReusedFrom == "" {
				computed = append(computed, step.Name)
			}
		}
		workflow.TakeOver(run, original, computed)
	}
	return c.copyScriptRecords(ctx, run, original, runview.Step(original, f.Step))
}

// reproducePublished is reproduceRevision for a run that has reused the result of such a script.
func (c *call) reproducePublished(ctx context.Context, run, published *weirv1.Run) error {
	for _, step := range published.Steps {
		if origin, _ := c.originOf(ctx, published, step); origin.GetFork().GetStep() == step.Name {
			return c.reproduceRevision(ctx, run, origin)
		}
	}
	return nil
}

// staleSteps returns the steps of a revision whose outputs may be from earlier code than the run has.
func staleSteps(run *weirv1.Run) (names []string) {
	if run.Fork.GetRecord().GetRevision() == nil && len(run.Fork.GetEarlierCode()) == 0 {
		return nil
	}
	for _, step := range run.Steps {
		if _, runsCode := workflow.CodeOf(step); step.ReusedFrom != "" && (runsCode || step.Children != nil) {
			names = append(names, step.Name)
		}
	}
	return names
}

// revisionWarnings lists which steps the new code of a fork affects, and which it does not.
func revisionWarnings(run, parent *weirv1.Run) (warnings []string) {
	f := run.Fork
	revision := f.GetRecord().GetRevision()
	if step := revision.GetStep(); step > 0 {
		warnings = append(warnings, fmt.Sprintf("the weights, scores and files up to training step %d stay those of the old code and arguments; "+
			"for a change to apply earlier, pass a lower --at", step))
	}
	if spans := fork.EarlierCode(parent, f.Step); len(spans) > 0 && f.Checkpoint == nil {
		warnings = append(warnings, fmt.Sprintf("run %d has its first %s from the code and arguments of run %d, which this fork does not use; "+
			"to keep them, fork run %[3]d", parent.Number, humanize.Amount(int(spans[0].LastStep), "step"), spans[0].Run))
	}
	if revision != nil && revision.Step < f.At {
		warnings = append(warnings, fmt.Sprintf("the new code and arguments apply from training step %d on, "+
			"and the replay up to step %d compares only the trained weights", revision.Step+1, f.At))
	}
	if stale := staleSteps(run); len(stale) > 0 {
		warnings = append(warnings, fmt.Sprintf("the outputs of %s stay those of the old code", humanize.List(stale, "and")))
	}
	return warnings
}

// reproductionWarnings explain why the reproduction of a revision may differ.
func reproductionWarnings(run, original *weirv1.Run) []string {
	if len(fork.EarlierCode(original, original.Fork.GetStep())) == 0 || run.Fork.GetCheckpoint() != nil {
		return nil
	}
	return []string{fmt.Sprintf("run %d continued from a checkpoint of other code, which is no longer available; "+
		"its last code runs all steps, so the result may differ", original.Number)}
}

// startOverWarnings names the scripts that train from step 1, although the run from which they derive has checkpoints.
func startOverWarnings(run, fromRun *weirv1.Run) (warnings []string) {
	for _, step := range run.Steps {
		earlier := runview.Step(fromRun, step.Name)
		if step.ReusedFrom == "" && earlier.GetReproducible() && earlier.GetCheckpoint() != nil {
			warnings = append(warnings, fmt.Sprintf("step %s starts over, because --from-run takes no checkpoints; "+
				"to keep the training of run %d, use 'weir run fork %[2]d --step %[1]s --code .'", step.Name, fromRun.Number))
		}
	}
	return warnings
}
