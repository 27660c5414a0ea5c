package rollout

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/notifier"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/workflow/notify"
)

// notifyOfVerdict raises an alert if an A/B test has a verdict that needs a user's action, because the plan does not act
// on it automatically.
func (ctl *Controller) notifyOfVerdict(ctx context.Context, d *weirv1.Deployment, v *traffic.Verdict, cause string, now time.Time) {
	if v == nil {
		return
	}
	alert := &weirv1.DeploymentCondition{Deployment: d.Name, Event: notify.Rollout, Subject: d.Trial.Id, Outcome: string(v.Outcome), Cause: cause}
	if deploy.IsNewAlert(d, alert, now) {
		notifier.Alert(ctx, ctl.term, alert)
	}
}
