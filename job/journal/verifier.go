package journal

import (
	"context"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/job/exact"
	"google.golang.org/protobuf/proto"
)

// Verifier compares the steps of one start of a rank with their records.
type Verifier struct {
	Record *Journal
	// IsRestart requests a verdict even if no step can be compared.
	IsRestart bool
	// IsInexact is set if an earlier start may have changed the result, which matching steps cannot undo.
	IsInexact bool
	// RevisedUpTo is the last step whose record is from other code or arguments, or 0.
	RevisedUpTo uint64
	// JudgesDifferences is set from edition.LostState on. The audit in the verdict on a difference then has either lost state,
	// or the known nondeterminism as its obstacle.
	JudgesDifferences bool
	// Report receives the verdicts.
	Report func(*weirv1.JournalFinding)

	first, last uint64 // the steps that have matched since the last verdict, or 0
	branch      uint32
	hasVerdict  bool
	isOver      bool // Later steps cannot be compared.

	observed   uint64               // the latest step of this start
	hasResumed bool                 // The start has left out steps, so it has restored something.
	restore    *weirv1.RestoreAudit // nil without an audited restore
	unknown    []string             // the state that this audit could not compare
	// isAuditPending is set from a restore to the next step. An incomplete restore is reported only then, because that step
	// shows whether the platform has changed.
	isAuditPending bool
}

// Restored records the audit of a restore, which precedes the next step. unknown has the paths of the state that it could not
// compare. That is no gap, but matching weights then stand for nothing else.
func (v *Verifier) Restored(audit *weirv1.RestoreAudit, unknown []string) {
	if v.isIncomplete() { // A further restore does not bring back what was lost.
		return
	}
	v.restore, v.unknown = audit, unknown
	v.isAuditPending = true
}

func (v *Verifier) isIncomplete() bool { return len(v.restore.GetLost()) > 0 }

// checkPlatform makes a change of the platform an obstacle to starting over, because the new start could not match either.
// It does not apply with JudgesDifferences, where other bits are better than lost state.
func (v *Verifier) checkPlatform(recorded, repeated Entry) {
	if !v.JudgesDifferences && v.restore != nil && v.restore.Obstacle == "" && recorded.Platform != repeated.Platform {
		v.restore.Obstacle = fmt.Sprintf("the platform changed from %q to %q", recorded.Platform, repeated.Platform)
	}
}

// reportAudit reports a pending audit that has not passed.
func (v *Verifier) reportAudit() {
	if v.isAuditPending && v.isIncomplete() {
		step := v.restore.Step
		v.report(weirv1.FindingKind_FINDING_KIND_INCOMPLETE, step, step,
			fmt.Sprintf("incomplete restore of step %d: the restart lacks %s", step, strings.Join(v.restore.Lost, ", ")))
	}
	v.isAuditPending = false
}

// Locate returns the number of the first step of a script that has resumed by its own code, or has started over. probe has
// the fingerprints that the step starts from, and commit is the number of the restored commit, if any.
func (v *Verifier) Locate(ctx context.Context, probe Entry, commit *uint64) (uint64, error) {
	numbers, err := v.Record.pages(ctx)
	if err != nil {
		return 0, err
	}
	var candidates []Entry
	var afterCommit, lastStep uint64
	for _, number := range slices.Backward(numbers) {
		entries, err := v.Record.entries(ctx, number)
		if err != nil {
			return 0, err
		}
		numLater := len(candidates)
		for _, e := range slices.Backward(entries) {
			lastStep = max(lastStep, e.Step)
			if e.Before == probe.Before {
				candidates = append(candidates, e)
			}
			if afterCommit == 0 && commit != nil && e.Commit != nil && *e.Commit == *commit {
				afterCommit = e.Step + 1
			}
		}
		if numLater > 0 && numLater == len(candidates) { // Steps that start from the same weights are adjacent.
			break
		}
	}
	switch {
	case len(candidates) > 0:
		return mostSimilar(candidates, probe, afterCommit), nil
	case afterCommit > 0: // Either the journal ends with the commit, or the script has restored other weights.
		return afterCommit, nil
	case lastStep > 0:
		v.isOver = true
		v.report(weirv1.FindingKind_FINDING_KIND_UNVERIFIED, 0, 0, "not verified: no recorded step began with the weights that the script "+
			"resumed from; either it saved after its last recorded step, or it did not restore its weights")
	}
	return lastStep + 1, nil
}

// mostSimilar selects among steps that began with the same weights, as happens with a learning rate of 0 or a skipped update.
// candidates are in descending order.
func mostSimilar(candidates []Entry, probe Entry, afterCommit uint64) uint64 {
	best := candidates[0]
	for _, e := range candidates {
		if e.Step == afterCommit {
			return afterCommit
		}
		if len(differingInputs(e, probe)) <= len(differingInputs(best, probe)) {
			best = e
		}
	}
	// Equal weights with other inputs are no evidence against the commit. The script may have restored everything but its
	// weights, or the committed step may have changed no weight.
	hasOtherOptimizer := best.Optimizer != probe.Optimizer
	followsIdleStep := candidates[0].Step+1 == afterCommit && len(differingInputs(best, probe)) > 0
	if afterCommit > 0 && (hasOtherOptimizer || followsIdleStep) {
		return afterCommit
	}
	return best.Step
}

// Observe compares the next step, and appends it to the journal. After an error, it must be called again with the same entry.
func (v *Verifier) Observe(ctx context.Context, e Entry) error {
	if v.isAuditPending {
		first, found, err := v.Record.Lookup(ctx, 1)
		if err != nil {
			return err
		}
		if found {
			v.checkPlatform(first, e)
		}
		v.reportAudit()
	}
	if e.Step != v.observed+1 {
		v.hasResumed = true
	}
	if !v.isOver {
		if err := v.compare(ctx, e); err != nil {
			return err
		}
	}
	v.observed = e.Step
	e.Branch = v.branch
	v.Record.Append(e)
	return nil
}

func (v *Verifier) compare(ctx context.Context, e Entry) error {
	recorded, found, err := v.Record.Lookup(ctx, e.Step)
	switch {
	case err != nil:
		return err
	case !found || recorded.Branch < v.branch:
		v.Close()
		if v.IsRestart && !v.hasVerdict {
			v.report(weirv1.FindingKind_FINDING_KIND_UNVERIFIED, e.Step, e.Step,
				fmt.Sprintf("not verified: the script continued with step %d, which had no record yet, so no step was repeated", e.Step))
		}
	case recorded.Weights != e.Weights:
		v.isOver, v.first = true, 0
		v.branch = recorded.Branch + 1
		v.checkPlatform(recorded, e)
		likely := cause(recorded, e, v.restore.GetLost())
		if len(v.unknown) > 0 && !v.isIncomplete() {
			likely = "the unknown state of " + strings.Join(v.unknown, ", ") + ", or else " + likely
		}
		if e.Step <= v.RevisedUpTo && !v.isIncomplete() && recorded.Platform == e.Platform {
			likely = revisionCause(recorded, e)
		}
		v.judgeDifference(recorded, e, likely)
		v.report(weirv1.FindingKind_FINDING_KIND_DIFFERS, e.Step, e.Step,
			fmt.Sprintf("differs from step %d on, as seen on rank %d; likely cause: %s", e.Step, v.Record.Rank, likely))
	default:
		if e.Step != v.last+1 { // The script has repeated an earlier loop, and then jumped to its checkpoint.
			v.Close()
		}
		if v.first == 0 {
			v.first = e.Step
		}
		v.last, v.branch = e.Step, recorded.Branch
	}
	return nil
}

// judgeDifference records in the audit whether the first step that differs shows lost state. likely describes the cause.
func (v *Verifier) judgeDifference(recorded, repeated Entry, likely string) {
	// A start that has left out no step is an uninterrupted run, even if it is not the same one.
	if !v.JudgesDifferences || !v.hasResumed || v.isIncomplete() || repeated.Step <= v.RevisedUpTo {
		return
	}
	known := nondeterminism(recorded, repeated)
	if v.restore == nil {
		v.restore = &weirv1.RestoreAudit{Obstacle: "Weir has not restored its checkpoint"}
		// No audit has covered them, and nondeterminism cannot change what the first step starts from.
		if repeated.Step != v.observed+1 && (recorded.Before != repeated.Before || recorded.Optimizer != repeated.Optimizer) {
			known = ""
		}
	}
	if known != "" {
		v.restore.Obstacle = known
		return
	}
	v.restore.Lost = []string{likely}
}

// Close reports a pending audit, and the steps that have matched since the last verdict.
func (v *Verifier) Close() {
	v.reportAudit()
	if v.first > 0 && !v.isIncomplete() {
		v.report(weirv1.FindingKind_FINDING_KIND_VERIFIED, v.first, v.last, v.describeMatch())
	}
	v.first = 0
}

// isAudited reports whether matching weights stand for the whole state of the script.
func (v *Verifier) isAudited() bool {
	if v.IsInexact || v.isIncomplete() || len(v.unknown) > 0 {
		return false
	}
	return v.restore != nil || !v.hasResumed
}

func (v *Verifier) describeMatch() string {
	if v.IsInexact {
		return exact.MatchedAfterGap(v.first, v.last)
	}
	if len(v.unknown) > 0 {
		return exact.WeightsMatched(v.first, v.last) + "; it is unknown whether the restart lacks the state of " + strings.Join(v.unknown, ", ")
	}
	if !v.isAudited() {
		return exact.WeightsMatched(v.first, v.last) + "; other state was not audited"
	}
	same := "the same bits"
	if v.first <= v.RevisedUpTo { // Other code may compute other state, such as an EMA, differently.
		same = "the same trained weights"
	}
	message := fmt.Sprintf("verified for steps %d to %d: repeating them gave %s", v.first, v.last, same)
	if v.first == v.last {
		message = fmt.Sprintf("verified for step %d: repeating it gave %s", v.first, same)
	}
	switch {
	case v.restore != nil:
		message += ", and the audit found no lost state"
	case v.IsRestart:
		message += " (the script started over)"
	}
	return message
}

func (v *Verifier) report(kind weirv1.FindingKind, first, last uint64, message string) {
	finding := &weirv1.JournalFinding{Kind: kind, FirstStep: first, LastStep: last, Message: message}
	if kind == weirv1.FindingKind_FINDING_KIND_VERIFIED {
		finding.Audited = v.isAudited()
	}
	if exact.IsGap(finding) {
		finding.Restore = proto.CloneOf(v.restore)
	}
	v.hasVerdict = true
	v.Report(finding)
}
