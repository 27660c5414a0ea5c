package state

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stacks"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// maxVerdicts is how many verdicts a step keeps. Its first difference stays in Step.replay.
const maxVerdicts = 32

// newFindings returns the findings of a reproducible command's status that have not been applied. A process that is being
// stopped for a restart still counts, because it reports its last steps when it exits.
func (m *Machine) newFindings(o proc.Ref, status *weirv1.TaskStatus) []*weirv1.JournalFinding {
	if !m.Has(rules.Journals) || !o.Step.GetReproducible() || !proc.IsLive(o.Task) || int(o.Task.NumFindings) > len(status.Findings) {
		return nil
	}
	return status.Findings[o.Task.NumFindings:]
}

// recordFindings adds the new findings of a status to its step.
func (c change) recordFindings(o proc.Ref, status *weirv1.TaskStatus) error {
	findings := c.newFindings(o, status)
	if len(findings) == 0 {
		return nil
	}
	o.Task.NumFindings += uint32(len(findings))
	return c.update(o.Run, func() error {
		for _, f := range findings {
			switch {
			case f.GetMessage() == "" || len(f.Message) > maxWarningBytes:
			case f.Kind == weirv1.FindingKind_FINDING_KIND_WARNING:
				c.addWarning(o.Run, o.Step, f.Message)
			case c.Has(rules.Audits):
				if err := c.recordAuditedVerdict(o, proto.CloneOf(f)); err != nil {
					return err
				}
			default:
				c.recordVerdict(o, proto.CloneOf(f))
			}
		}
		return c.failDivergedFork(o, findings)
	})
}

// addWarning adds a warning to the notes of a step, unless they have it.
func (c change) addWarning(run *weirv1.Run, step *weirv1.Step, message string) {
	if !slices.Contains(step.Notes, message) {
		step.Notes = rules.KeepLast(append(step.Notes, message), stacks.MaxStepNotes)
		c.emitWarning(run, step, message)
	}
}

// recordVerdict adds a verdict to a step. Every rank may report a difference, and the earliest one of a start is kept.
func (c change) recordVerdict(o proc.Ref, verdict *weirv1.JournalFinding) {
	step := o.Step
	verdict.Attempt, verdict.Incarnation = o.ID.Attempt, o.ID.Incarnation
	differsEarlier := func(a, b *weirv1.JournalFinding) bool {
		if b.Kind == weirv1.FindingKind_FINDING_KIND_INCOMPLETE && c.Has(rules.Audits) {
			return false
		}
		isSameStart := a.Attempt == b.Attempt && a.Incarnation == b.Incarnation
		return isSameStart && a.Kind == weirv1.FindingKind_FINDING_KIND_DIFFERS && a.FirstStep <= b.LastStep
	}
	if slices.ContainsFunc(step.Verdicts, func(known *weirv1.JournalFinding) bool { return differsEarlier(known, verdict) }) {
		return
	}
	step.Verdicts = slices.DeleteFunc(step.Verdicts, func(known *weirv1.JournalFinding) bool { return differsEarlier(verdict, known) })
	c.announceVerdict(o, verdict)
}

// announceVerdict appends a verdict to its step, with an event.
func (c change) announceVerdict(o proc.Ref, verdict *weirv1.JournalFinding) {
	step := o.Step
	step.Verdicts = rules.KeepLast(append(step.Verdicts, verdict), maxVerdicts)
	step.Replay = cmp.Or(step.Replay, new(weirv1.Replay))
	event := &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_WARNING, Step: step.Name, Version: verdict.FirstStep, Message: c.phrase(wording.StepNote, step.Name, verdict.Message),
	}
	switch verdict.Kind {
	case weirv1.FindingKind_FINDING_KIND_VERIFIED, weirv1.FindingKind_FINDING_KIND_STARTED_OVER:
		event.Kind = weirv1.EventKind_EVENT_KIND_RESTARTED
	case weirv1.FindingKind_FINDING_KIND_DIFFERS:
		if known := step.Replay.Difference; known == nil || verdict.FirstStep < known.Step {
			step.Replay.Difference = &weirv1.ReplayDifference{Step: verdict.FirstStep, Message: verdict.Message}
		}
	}
	c.emit(o.Run, event)
}

// failDivergedFork fails a fork that has not repeated the steps that it shares with its parent.
func (c change) failDivergedFork(o proc.Ref, findings []*weirv1.JournalFinding) error {
	f := o.Run.Fork
	if !proc.IsActive(o.Step) || proc.IsAbandoned(o) {
		return nil
	}
	for _, finding := range findings {
		if failsFork(o, finding) {
			message := fmt.Sprintf("the fork cannot reach step %d of run %d, because the script %s", f.At, f.Number, finding.Message)
			o.Step.MaxAttempts = o.Step.Attempt // Another attempt could resume from a checkpoint that has the difference.
			return c.failByTask(o, message)
		}
	}
	return nil
}

// failsFork reports whether a finding is a difference in a step that a fork must share with its parent.
func failsFork(o proc.Ref, finding *weirv1.JournalFinding) bool {
	f := o.Run.Fork
	if f.GetStep() != o.Step.Name || o.Step.Replay.GetFirstLineage() > 0 {
		return false
	}
	return finding.GetKind() == weirv1.FindingKind_FINDING_KIND_DIFFERS && finding.FirstStep <= f.Record.GetLastRequiredStep()
}
