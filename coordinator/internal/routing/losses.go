package routing

import (
	"cmp"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/health"
	"github.com/weir-ml/weir/internal/serve/route"
	"github.com/weir-ml/weir/internal/state"
	"github.com/weir-ml/weir/internal/state/deploy"
)

// RecentLosses returns the recent losses of the serving processes that m shows, most recent first. It omits processes that
// were lost with their node, which has a finding of its own.
func RecentLosses(m *state.Machine, now time.Time) (all []health.ServingLosses) {
	for d := range m.Servers() {
		losses := health.ServingLosses{Subject: "deployment " + d.Name, Deployment: d.Name}
		if d.Pool == route.Overflow {
			losses.Subject = "undeployed versions"
		} else if deploy.IsPool(d) {
			losses.Subject = "the shared pool"
		}
		for _, loss := range d.Losses {
			if at := loss.Time.AsTime(); now.Sub(at) < health.LossWindow && !loss.Exit.GetWithNode() {
				losses.Count++
				losses.Last, losses.LastAt = deploy.DescribeLoss(loss), at
			}
		}
		if losses.Count > 0 {
			all = append(all, losses)
		}
	}
	slices.SortFunc(all, func(a, b health.ServingLosses) int {
		return cmp.Or(b.LastAt.Compare(a.LastAt), cmp.Compare(a.Subject, b.Subject))
	})
	return all
}

// sharedLosses returns the losses of the shared pool's slots that hold a deployment. A replacement inherits the models of its
// slot (RT2). While a process is missing, other slots stand in for it, so all losses of its slot count.
func sharedLosses(m *state.Machine, d *weirv1.Deployment, holders []string) []*weirv1.ProcessLoss {
	pool := m.PoolByName(d.Pool)
	return slices.DeleteFunc(slices.Clone(pool.GetLosses()), func(loss *weirv1.ProcessLoss) bool {
		inSlot := func(taskID string) bool { return route.Slot(taskID) == route.Slot(loss.TaskId) }
		isReplaced := slices.ContainsFunc(pool.Tasks, func(t *weirv1.Task) bool { return inSlot(t.Id) && t.Id != loss.TaskId && t.Address != "" })
		return d.Replicas == 0 || (isReplaced && !slices.ContainsFunc(holders, inSlot))
	})
}
