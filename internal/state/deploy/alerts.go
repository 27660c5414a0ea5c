package deploy

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/notify"
	"github.com/weir-ml/weir/serve/traffic"
)

// Verdicts maps the verdicts of an A/B test to the outcome and the predicate of their notifications.
var Verdicts = map[traffic.Outcome]struct{ Outcome, Predicate string }{
	traffic.Better:     {"better", "won its A/B test"},
	traffic.Worse:      {"worse", "lost its A/B test"},
	traffic.Equal:      {"equal", "is equivalent to the current version in its A/B test"},
	traffic.WrongSplit: {"sample_ratio_mismatch", "has a sample ratio mismatch in its A/B test"},
}

// alertInterval is the minimum time between two notifications of the drift of one version, or of different verdicts of
// one A/B test. Both can come and go with every request.
const alertInterval = 24 * time.Hour

// IsNewAlert reports whether an alert about a deployment would be sent now. The leader proposes only those (NT5).
func IsNewAlert(d *weirv1.Deployment, alert *weirv1.DeploymentCondition, now time.Time) bool {
	_, isVerdict := Verdicts[traffic.Outcome(alert.GetOutcome())]
	isCurrent := alert.GetEvent() == notify.Drift && d.Version != 0 && alert.Subject == d.Digest ||
		alert.GetEvent() == notify.Rollout && isVerdict && d.Trial != nil && alert.Subject == d.Trial.Id
	repeats := func(last *weirv1.DeploymentCondition) bool {
		return last.Event == alert.Event && last.Subject == alert.Subject &&
			(now.Sub(last.Time.AsTime()) < alertInterval || isVerdict && last.Outcome == alert.Outcome)
	}
	return isCurrent && len(notify.Matches(d.Settings.GetNotify(), alert.Event)) > 0 && !slices.ContainsFunc(d.Settings.Alerts, repeats)
}
