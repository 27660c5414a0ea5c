package state

import (
	"cmp"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/job/exact"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// After a restore that has lost state, a reproducible command starts over once, or stops. It continues and is marked as
// not exact if it accepts that loss, or differs only by nondeterminism (CK5). Package exact makes the decisions.

// recordAuditedVerdict is recordVerdict under rules.Audits.
func (c change) recordAuditedVerdict(o proc.Ref, verdict *weirv1.JournalFinding) error {
	step := o.Step
	if proc.IsAbandoned(o) || o.ID.Attempt < step.Replay.GetFirstLineage() {
		return nil
	}
	isIncomplete := slices.ContainsFunc(step.Verdicts, isVerdictOf(o, weirv1.FindingKind_FINDING_KIND_INCOMPLETE))
	switch verdict.Kind {
	case weirv1.FindingKind_FINDING_KIND_VERIFIED:
		if isIncomplete {
			return nil
		}
		if step.NotExact != nil {
			verdict.Audited = false
			verdict.Message = exact.MatchedAfterGap(verdict.FirstStep, verdict.LastStep)
		}
	case weirv1.FindingKind_FINDING_KIND_INCOMPLETE:
		if isIncomplete { // Every rank reports it.
			return nil
		}
		dropVerified(o)
	}
	c.recordVerdict(o, verdict)
	if !exact.IsGap(verdict) {
		return nil
	}
	return c.settleGap(o, verdict)
}

// isVerdictOf returns a test for the verdicts of one kind on the start of o.
func isVerdictOf(o proc.Ref, kind weirv1.FindingKind) func(*weirv1.JournalFinding) bool {
	return func(f *weirv1.JournalFinding) bool {
		return f.Kind == kind && f.Attempt == o.ID.Attempt && f.Incarnation == o.ID.Incarnation
	}
}

func dropVerified(o proc.Ref) {
	o.Step.Verdicts = slices.DeleteFunc(o.Step.Verdicts, isVerdictOf(o, weirv1.FindingKind_FINDING_KIND_VERIFIED))
}

// refusesLostState reports whether a command must not finish after a restore that has lost state.
func (c change) refusesLostState(o proc.Ref) bool {
	return c.Has(rules.Chains) && edition.Edition(o.Run.Edition).Has(edition.LostState) && !exact.AcceptsLostState(o.Step.Config)
}

// settleGap makes a command start over, stops it, or marks it as not exact.
func (c change) settleGap(o proc.Ref, finding *weirv1.JournalFinding) error {
	step := o.Step
	isRefused := exact.ShowsLoss(step, finding) && c.refusesLostState(o) && !failsFork(o, finding)
	if finding.Restore != nil && !c.Has(rules.ScriptFailures) {
		finding.Restore.Unusable = false
	}
	// The journal of a marked step is no longer that of an uninterrupted run, so it cannot verify a new start.
	if mark := step.NotExact; mark != nil && !finding.Restore.GetUnusable() && !isRefused {
		mark.FirstStep = min(mark.FirstStep, exact.FirstAffectedStep(finding))
		return nil
	}
	gap := exact.Gap{
		Restore:        finding.Restore,
		Limit:          exact.DefaultLimit,
		Deadline:       c.timeoutOf(o.Run, step),
		HasStartedOver: step.Replay.GetStartOver() != nil,
		HasEnded:       !proc.IsActive(step),
		FailsFork:      failsFork(o, finding),
	}
	if step.StartOverWithinMs != nil {
		gap.Limit = rules.Milliseconds(*step.StartOverWithinMs)
	}
	if !edition.Edition(o.Run.Edition).Has(rules.AuditsEdition) { // Its next agent may be unable to start over.
		gap.Restore = nil
	}
	obstacle := gap.Obstacle(c.now)
	if obstacle == "" {
		c.startOver(o, finding)
		return nil
	}
	if isRefused {
		return c.stopAfterLoss(o, finding, obstacle)
	}
	step.NotExact = cmp.Or(step.NotExact, exact.Mark(finding, obstacle))
	c.emitWarning(o.Run, step, "not exact: "+step.NotExact.Message)
	return nil
}

// stopAfterLoss fails a step, and keeps its checkpoints. The loss stays among its verdicts, where settleEarlierLoss finds it.
func (c change) stopAfterLoss(o proc.Ref, loss *weirv1.JournalFinding, obstacle string) error {
	if !proc.IsActive(o.Step) {
		return nil
	}
	o.Step.MaxAttempts = o.Step.Attempt // Another attempt would lose the same state.
	// The failure names no task, whose exit would be shown as the cause.
	failure := &weirv1.Failure{Step: o.Step.Name, Attempt: o.Step.Attempt, Message: exact.Stopped(o.Step.Name, loss, obstacle)}
	return workflow.FailStep(o.Run, o.Step.Name, failure, c.now)
}

// settleEarlierLoss decides again about a loss that has stopped a step, when the first process of a retry reports. The
// script may have saved a checkpoint after that loss, whose restore would pass every check.
func (c change) settleEarlierLoss(o proc.Ref) error {
	if !c.Has(rules.Chains) || !o.Step.GetReproducible() || !edition.Edition(o.Run.Edition).Has(edition.LostState) || !o.IsCurrent() {
		return nil
	}
	loss := exact.UnsettledLoss(o.Step)
	if loss == nil || loss.Attempt >= o.ID.Attempt || o.Task.State != weirv1.TaskState_TASK_STATE_PLACED || proc.IsAbandoned(o) {
		return nil
	}
	return c.update(o.Run, func() error {
		err := c.settleGap(o, loss)
		if proc.IsAbandoned(o) { // The journals of earlier attempts have the steps after the loss.
			o.Step.Replay.FirstLineage = o.ID.Attempt
		}
		return err
	})
}

// timeoutOf returns when a step that keeps running exceeds its own time limit or one of its run, or zero if there is none.
func (c change) timeoutOf(run *weirv1.Run, step *weirv1.Step) time.Time {
	var limits []time.Time
	if step.TimeoutMs > 0 {
		limits = append(limits, c.now.Add(rules.Milliseconds(step.TimeoutMs)-workflow.Worked(step, c.now)))
	}
	if run.TimeoutMs > 0 {
		limits = append(limits, run.StartedAt.AsTime().Add(rules.Milliseconds(run.TimeoutMs)))
	}
	if run.DeadlineAt != nil {
		limits = append(limits, run.DeadlineAt.AsTime())
	}
	if len(limits) == 0 {
		return time.Time{}
	}
	return slices.MinFunc(limits, time.Time.Compare)
}

// startOver abandons the start of o, and discards all checkpoints of its step.
func (c change) startOver(o proc.Ref, gap *weirv1.JournalFinding) {
	run, step := o.Run, o.Step
	dropVerified(o)
	c.announceVerdict(o, exact.StartedOver(gap))
	step.Replay.Difference = nil
	step.Replay.StartOver = &weirv1.StartOver{
		Attempt: o.ID.Attempt, Incarnation: o.ID.Incarnation, LastCheckpoint: step.Checkpoint.GetVersion(), Unusable: gap.Restore.GetUnusable(),
	}

	resumption := step.CommandProgress.GetResumption()
	switch {
	case o.IsCurrent():
		c.preemptTasks(step)
	case o.ID.Attempt < step.Attempt: // The failure of a peer was reported first, and has used up an attempt.
		step.MaxAttempts++
	case resumption != nil: // It may have used up a restart.
		step.Restarts = min(step.Restarts, resumption.Restarts)
	}

	trainingID := run.Id + "/" + step.Name
	c.state.Checkpoints = slices.DeleteFunc(c.state.Checkpoints, func(known *weirv1.Checkpoint) bool { return known.Training == trainingID })
	step.Checkpoint = nil
	step.CommandProgress = &weirv1.CommandProgress{Failures: step.CommandProgress.GetFailures()}
	if run.Fork.GetStep() == step.Name {
		run.Fork.Checkpoint = nil
	}
}

// discardLateCheckpoint keeps later starts from reusing the version of a checkpoint that an abandoned start has saved.
func (c change) discardLateCheckpoint(o proc.Ref, saved *weirv1.Checkpoint) {
	if abandoned := o.Step.Replay.StartOver; proc.IsLive(o.Task) && saved.GetVersion() > abandoned.LastCheckpoint {
		abandoned.LastCheckpoint = saved.Version
		c.touch(o.Run)
	}
}

// planResumption decides how the next start of a reproducible command restores its checkpoint (CK6). It is called before
// each task is added, and acts before the first one of a start.
func (c change) planResumption(run *weirv1.Run, step *weirv1.Step) {
	if !c.Has(rules.Audits) || !isAudited(run, step) || slices.ContainsFunc(step.Tasks, proc.IsLive) {
		return
	}
	if checkpoint := cmp.Or(step.Checkpoint, proc.InheritedByCommand(run, step)); checkpoint != nil {
		proc.CommandProgressOf(step).Resumption = exact.NextResumption(step, checkpoint.Version, workflow.Grace(step.GraceMs))
	}
}

// isAudited reports whether a step is a reproducible command that audits its restores.
func isAudited(run *weirv1.Run, step *weirv1.Step) bool {
	return step.GetReproducible() && edition.Edition(run.Edition).Has(rules.AuditsEdition)
}
