package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
)

// Fork describes where a run leaves its parent, and what it replays to get there.
func Fork(f *weirv1.Fork) string {
	text := describeFork(f)
	if record := f.GetRecord(); record != nil && max(record.LastStep, f.GetCheckpoint().GetVersion()) < f.GetAt() {
		text += fmt.Sprintf("; run %d has recorded no losses after step %d, so the later steps are not verified", record.Number, record.LastStep)
	}
	return text
}

func describeFork(f *weirv1.Fork) string {
	text := fmt.Sprintf("forks %s of run %d at step %d", f.GetStep(), f.GetNumber(), f.GetAt())
	if f.GetInspects() {
		text = fmt.Sprintf("examines step %d of %s in run %d", f.GetAt()+1, f.GetStep(), f.GetNumber())
	}
	restored := cmp.Or(f.GetCheckpoint().GetCommittedStep(), f.GetCheckpoint().GetVersion()) // The version of a command counts its saves.
	replayed := humanize.Plural(int(f.GetAt()-restored), "step", "steps")
	switch {
	case f.GetAt() == 0:
		return text
	case restored == f.GetAt() && f.GetInspects():
		return fmt.Sprintf("%s, from the checkpoint of step %d", text, restored)
	case restored == f.GetAt():
		return text + ", from its checkpoint"
	case restored == 0:
		return text + ", and first replays " + replayed + " from the start"
	}
	return fmt.Sprintf("%s, and first replays %s from the checkpoint of step %d", text, replayed, restored)
}

// CodeHistory describes which code ran which training steps of a forked script. It is empty if one version ran them all.
func CodeHistory(run *weirv1.Run) (lines []string) {
	name := run.GetFork().GetStep()
	first := uint64(1)
	for _, span := range fork.EarlierCode(run, name) {
		lines = append(lines, fmt.Sprintf("steps %d to %d: the arguments and code of run %d (%.12s)", first, span.LastStep, span.Run, span.Digest))
		first = span.LastStep + 1
	}
	if len(lines) == 0 {
		return nil
	}
	digest := fork.CodeDigest(run, proc.FindStep(run, name))
	return append(lines, fmt.Sprintf("from step %d: the arguments and code of run %d (%.12s)", first, run.Number, digest))
}

// isDivergedScript reports whether a run failed because its forked script did not repeat the steps of its parent.
func isDivergedScript(run *weirv1.Run) bool {
	step := proc.FindStep(run, run.GetFailure().GetStep())
	difference := step.GetReplay().GetDifference()
	if difference == nil || !step.Reproducible || run.Fork.GetStep() != step.Name {
		return false
	}
	return difference.Step <= run.Fork.Record.GetLastRequiredStep()
}

// adviseScriptFork returns the advice to continue a failed script with fixed code, if it has a checkpoint.
func (f Facts) adviseScriptFork(step *weirv1.Step) []*weirv1.Advice {
	if f.Failed != f.Run || !step.GetReproducible() {
		return nil
	}
	if step.Checkpoint == nil && proc.InheritedByCommand(f.Run, step) == nil {
		return nil
	}
	return []*weirv1.Advice{{Kind: "command", Text: "Fix the code and keep the training", Command: f.forkCommand(step.Name, "--code .")}}
}

// adviseRejectedFork returns the advice for a fork whose new code has not continued the training of its parent.
func (f Facts) adviseRejectedFork(c *weirv1.Cause) (list []*weirv1.Advice) {
	const accept = "--accept-changes"
	if exit := c.Task.GetExit(); !exit.GetPermanent() || strings.Contains(exit.GetMessage(), accept) {
		list = append(list, &weirv1.Advice{Kind: "command", Text: "Continue with the new behavior", Command: f.forkCommand(c.Step, accept)})
	}
	return append(list,
		&weirv1.Advice{Kind: "command", Text: "Undo a change in the code", Command: f.forkCommand(c.Step, "--code .")},
		&weirv1.Advice{Kind: "command", Text: "Undo a change in the arguments", Command: f.forkCommand(c.Step, "-- ARGUMENT...")},
		&weirv1.Advice{Kind: "command", Text: "Train from the start", Command: fmt.Sprintf("weir submit --from-run %d", f.Run.Number)},
	)
}

// forkCommand returns the command that forks a step of the run at its end.
func (f Facts) forkCommand(step, flags string) string {
	trainsToo := func(other *weirv1.Step) bool {
		return other.Name != step && (other.Reproducible || workflow.TraitsOf(other.Operator).Trains)
	}
	if slices.ContainsFunc(f.Run.Steps, trainsToo) {
		flags = "--step " + step + " " + flags
	}
	return fmt.Sprintf("weir run fork %d %s", f.Run.Number, flags)
}
