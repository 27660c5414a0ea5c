package state

import (
	"cmp"
	"math"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// When a training job repeats steps, it compares their metrics with the recorded ones (T7). The state accumulates the
// results, and tracks which records still apply after a retry.

// recordReplay adds a report to its training job. Only the job's first difference is kept, and announced by an event.
func (c change) recordReplay(report *weirv1.ReplayReport) error {
	o, err := c.FindTask(report.GetTaskId())
	if err != nil || !o.IsCurrent() || o.Step == nil || !proc.IsTraining(o.Step) {
		return nil // The task was replaced while it reported.
	}
	run, step := o.Run, o.Step
	return c.update(run, func() error {
		step.Replay = cmp.Or(step.Replay, new(weirv1.Replay))
		replay := step.Replay
		if count := newlyVerified(replay, report); count > 0 {
			replay.VerifiedSteps += count
			replay.Lineage, replay.LastStep = report.Lineage, report.LastStep
		}
		difference := report.Difference
		if difference != nil && replay.Difference == nil && len(difference.Message) <= maxWarningBytes {
			replay.Difference = difference
			message := c.phrase(wording.ReplayDiffers, step.Name, difference.Message)
			c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_WARNING, Step: step.Name, Version: difference.Step, Message: message})
		}
		return nil
	})
}

// newlyVerified returns how many steps of a report are not yet counted. A worker reports steps before it stores them, so
// its replacement may report them again.
func newlyVerified(replay *weirv1.Replay, report *weirv1.ReplayReport) uint64 {
	switch {
	case report.Lineage > replay.Lineage:
		return report.VerifiedSteps
	case report.Lineage < replay.Lineage || report.LastStep <= replay.LastStep:
		return 0
	case report.FirstStep > replay.LastStep:
		return report.VerifiedSteps
	}
	share := float64(report.LastStep-replay.LastStep) / float64(report.LastStep-report.FirstStep+1) // The steps are evenly spaced.
	return uint64(math.Round(share * float64(report.VerifiedSteps)))
}

// rememberRecords carries the results of comparisons over to the training jobs that a retry replaces, with the settings
// under which their records were written. before holds the steps before the retry, in the same order.
func (c change) rememberRecords(run *weirv1.Run, before []*weirv1.Step, retry *weirv1.RunRetry) {
	if rules.Rule(run.LogFormat) < rules.VerifiedReplays {
		return
	}
	for i, step := range run.Steps {
		if step == before[i] || (!proc.IsTraining(step) && !step.Reproducible) {
			continue
		}
		step.Replay = cmp.Or(proto.CloneOf(before[i].Replay), new(weirv1.Replay))
		step.Verdicts = before[i].Verdicts
		step.NotExact = before[i].NotExact
		if step.Config != before[i].Config {
			step.Replay.Config = cmp.Or(step.Replay.Config, before[i].Config)
		}
		rewinds := retry.Rewind != nil && retry.Step == step.Name
		if rewinds || (before[i].Stream != nil && step.Stream == nil) { // The steps get other segments.
			discardRecords(step)
		}
	}
}

// compareRecords discards the records of each retried training job whose resolved settings may produce different losses.
// It runs after compareSettings, which decides whether to keep the checkpoint.
func (c change) compareRecords(run *weirv1.Run) {
	for _, step := range run.Steps {
		if step.Replay.GetConfig() == "" || step.State != weirv1.StepState_STEP_STATE_QUEUED {
			continue
		}
		if step.Reproducible {
			compareJournal(step)
			continue
		}
		if len(fork.Affecting(c.Format(), edition.Edition(run.Edition), step.Operator, step.Replay.Config, step.Config, math.MaxInt64)) > 0 {
			discardRecords(step)
		}
		step.Replay.Config = ""
		if step.Replay.Difference.GetStep() > step.Checkpoint.GetVersion() { // The retry has discarded that step.
			step.Replay.Difference = nil
		}
	}
}

// discardRecords prevents a job from comparing its next steps with the steps that it or its parent has recorded so far.
func discardRecords(step *weirv1.Step) {
	step.Replay.FirstLineage = step.Assignment.GetLineage() + 1
	if step.Checkpoint == nil {
		step.Replay.VerifiedSteps = 0
	}
}

// compareJournal discards the journal and the verdicts of a retried command that starts over with other settings.
func compareJournal(step *weirv1.Step) {
	if len(fork.AffectingScript(step.Replay.Config, step.Config)) > 0 {
		step.Replay, step.Verdicts = &weirv1.Replay{FirstLineage: step.Attempt}, nil
		step.NotExact = nil
	}
	step.Replay.Config = ""
}
