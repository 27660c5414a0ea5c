package state

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
)

// Decision is the end of a rollout.
type Decision struct {
	Deployment string
	// Version is the candidate, which was promoted or else rolled back.
	Version  uint64
	Promoted bool
	Reason   string
	Time     time.Time
	// Change identifies the decision within its deployment.
	Change uint64
}

// Decisions returns the last decision of each visible deployment, if it was made after since.
func (m *Machine) Decisions(since time.Time) (decisions []Decision) {
	for _, d := range m.visibleDeployments() {
		for _, note := range slices.Backward(d.Notes) {
			if reason, promoted, ok := decisionOf(note); ok {
				// A version that was rolled back can be the candidate again, as when a shadow gets traffic.
				isRetried := !promoted && d.Trial != nil && d.Trial.Version.GetVersion() == note.Version
				if at := note.Time.AsTime(); at.After(since) && !isRetried {
					decisions = append(decisions, Decision{d.Name, note.Version, promoted, reason, at, note.Change})
				}
				break
			}
		}
	}
	return decisions
}

// decisionOf interprets a history note.
func decisionOf(note *weirv1.DeploymentNote) (reason string, promoted, ok bool) {
	if note.What == noteRolledBack {
		return wording.Sentence(note.Text), false, true
	}
	if args := wording.Promoted.Find(note.Text); args != nil && (note.What == noteDeploying || note.What == noteServing) {
		return args[0], true, true
	}
	return "", false, false
}
