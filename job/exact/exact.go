// Package exact decides how a reproducible command continues when a restart may have changed its result. It performs no
// I/O. The state machine stores its decisions and texts, so changing either needs a new rule.
//
// Start with Gap, ShowsLoss, NextResumption and RepeatsException.
package exact

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// DefaultLimit is the default of the setting start_over_within.
const DefaultLimit = 10 * time.Minute

// IsGap reports whether a finding is an incomplete restore or a differing replay.
func IsGap(f *weirv1.JournalFinding) bool {
	return f.GetKind() == weirv1.FindingKind_FINDING_KIND_INCOMPLETE || f.GetKind() == weirv1.FindingKind_FINDING_KIND_DIFFERS
}

// ShowsLoss reports whether a finding shows that a restore has lost state. A step that is marked as not exact is known not to
// repeat its steps, so only an audit can show that.
func ShowsLoss(step *weirv1.Step, f *weirv1.JournalFinding) bool {
	isEvidence := f.Kind == weirv1.FindingKind_FINDING_KIND_INCOMPLETE || (IsGap(f) && step.NotExact == nil)
	return isEvidence && len(f.Restore.GetLost()) > 0
}

// AcceptsLostState reports whether a command has the setting accept_lost_state, given its settings as JSON.
func AcceptsLostState(settings string) bool {
	var config struct {
		Accepts bool `json:"accept_lost_state"`
	}
	return json.Unmarshal([]byte(settings), &config) == nil && config.Accepts
}

// Stopped returns the failure of a step that has lost state, and does not start over because of obstacle.
func Stopped(step string, gap *weirv1.JournalFinding, obstacle string) string {
	return fmt.Sprintf("%[1]s, so the result would be wrong; the script did not start over, because %[2]s; its checkpoint is kept. "+
		"Make that state restorable (docs/reference/scripts.md#starting-over), or continue without it: "+
		"retry the run with --set %[3]s.accept_lost_state=true", cause(gap), obstacle, step)
}

// Gap is the situation of a command after an incomplete restore or a differing replay.
type Gap struct {
	// Restore is the audit of the start's restore, or nil if there was none.
	Restore *weirv1.RestoreAudit
	// Limit is the setting start_over_within.
	Limit time.Duration
	// Deadline is when the step or its run times out, or zero.
	Deadline time.Time

	HasStartedOver bool
	HasEnded       bool
	// FailsFork is set if a fork differs in a step that it shares with its parent.
	FailsFork bool
}

// Obstacle returns a clause that explains why the command does not start over, or "" if it does.
func (g Gap) Obstacle(now time.Time) string {
	const maxSeconds = 1e9 // It keeps the script's number within the range of a duration.
	cost := time.Duration(min(max(g.Restore.GetSeconds(), 0), maxSeconds) * float64(time.Second))
	switch {
	case g.HasEnded:
		return "the step had already ended"
	case g.FailsFork:
		return "a fork must repeat the steps of its parent"
	case g.HasStartedOver:
		return "it has already started over once"
	case g.Restore == nil:
		return "the difference did not follow an audited restore"
	case g.Restore.Unusable && g.Limit > 0: // The alternative is to fail.
		return ""
	case g.Restore.Obstacle != "":
		return g.Restore.Obstacle
	case g.Limit == 0:
		return "start_over_within is 0"
	case cost >= g.Limit:
		return fmt.Sprintf("its steps so far took %v, and start_over_within is %v", cost.Round(time.Second/10), g.Limit)
	case !g.Deadline.IsZero() && !now.Add(cost).Before(g.Deadline):
		return "it would exceed its timeout"
	}
	return ""
}

// Mark returns the mark of a command that continues after a gap.
func Mark(gap *weirv1.JournalFinding, obstacle string) *weirv1.NotExact {
	return &weirv1.NotExact{FirstStep: FirstAffectedStep(gap), Message: cause(gap) + "; the script did not start over, because " + obstacle}
}

// FirstAffectedStep returns the first training step whose result a gap may have changed.
func FirstAffectedStep(gap *weirv1.JournalFinding) uint64 {
	if gap.Kind == weirv1.FindingKind_FINDING_KIND_INCOMPLETE {
		return gap.FirstStep + 1
	}
	return gap.FirstStep
}

// StartedOver returns the verdict on a start that is abandoned after a gap.
func StartedOver(gap *weirv1.JournalFinding) *weirv1.JournalFinding {
	return &weirv1.JournalFinding{
		Kind: weirv1.FindingKind_FINDING_KIND_STARTED_OVER, Attempt: gap.Attempt, Incarnation: gap.Incarnation,
		Message: "starts over from step 1, because " + cause(gap),
	}
}

func cause(gap *weirv1.JournalFinding) string {
	if gap.Kind == weirv1.FindingKind_FINDING_KIND_INCOMPLETE {
		return fmt.Sprintf("the restore of step %d lost %s", gap.FirstStep, strings.Join(gap.Restore.GetLost(), ", "))
	}
	return "the replay " + gap.Message
}

// Inherited returns the message for a step that builds on a run that is not exact.
func Inherited(run uint64, message string) string {
	return fmt.Sprintf("inherited from run %d: %s", run, message)
}

// OfRun returns the value of Run.not_exact.
func OfRun(run *weirv1.Run) string {
	for _, step := range run.Steps {
		if step.NotExact != nil {
			return "step " + step.Name + ": " + step.NotExact.Message
		}
	}
	return ""
}

// WeightsMatched begins a verdict that covers only the weights.
func WeightsMatched(first, last uint64) string {
	if first == last {
		return fmt.Sprintf("the weights matched in the repeated step %d", first)
	}
	return fmt.Sprintf("the weights matched in the repeated steps %d to %d", first, last)
}

// MatchedAfterGap is the verdict on matching steps of a command that is already not exact.
func MatchedAfterGap(first, last uint64) string {
	return WeightsMatched(first, last) + ", but the run is already not exact"
}

// UnsettledLoss returns the verdict on a loss of state after which a step has not started over, or nil.
func UnsettledLoss(step *weirv1.Step) (loss *weirv1.JournalFinding) {
	for _, verdict := range step.Verdicts {
		switch {
		case verdict.Kind == weirv1.FindingKind_FINDING_KIND_STARTED_OVER:
			loss = nil
		case loss == nil && ShowsLoss(step, verdict):
			loss = verdict
		}
	}
	return loss
}
