package routing

import (
	"cmp"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/health"
	"github.com/weir-ml/weir/serve/route"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/deploy"
)

// RecentLosses returns the recent losses of the serving processes that m shows, most recent first. It omits processes that
// were lost with their node, which has a finding of its own.
func RecentLosses(m *state.Machine, now time.Time) (all []health.ServingLosses) {
	add := func(subject, deployment string, recorded []*weirv1.ProcessLoss) {
		losses := health.ServingLosses{Subject: subject, Deployment: deployment}
		for _, loss := range recorded {
			if at := loss.Time.AsTime(); now.Sub(at) < health.LossWindow && !loss.Exit.GetWithNode() {
				losses.Count++
				losses.Last, losses.LastAt = deploy.DescribeLoss(loss), at
			}
		}
		if losses.Count > 0 {
			all = append(all, losses)
		}
	}
	for d := range m.Servers() {
		switch {
		case d.Pool == route.Overflow:
			add("undeployed versions", "", d.Losses)
		case deploy.IsPool(d):
			add("the shared pool", "", lossesOf(d, ""))
		default:
			add("deployment "+d.Name, d.Name, d.Losses)
		}
	}
	for _, d := range m.VisibleDeployments() {
		if d.Pool != "" && d.Name != "" {
			add("deployment "+d.Name, d.Name, lossesOf(m.PoolByName(d.Pool), d.Name))
		}
	}
	slices.SortFunc(all, func(a, b health.ServingLosses) int {
		return cmp.Or(b.LastAt.Compare(a.LastAt), cmp.Compare(a.Subject, b.Subject))
	})
	return all
}

// lossesOf returns the losses of a pool that affect only one deployment, or with an empty name, all others.
func lossesOf(pool *weirv1.Deployment, deployment string) []*weirv1.ProcessLoss {
	return slices.DeleteFunc(slices.Clone(pool.GetLosses()), func(loss *weirv1.ProcessLoss) bool { return loss.Runtime.GetDeployment() != deployment })
}

// sharedLosses returns the losses of the shared pool's slots that hold a deployment. A replacement inherits the models of its
// slot (RT2). While a process is missing, other slots stand in for it, so all losses of its slot count.
func sharedLosses(m *state.Machine, d *weirv1.Deployment, holders []string) []*weirv1.ProcessLoss {
	pool := m.PoolByName(d.Pool)
	return slices.DeleteFunc(slices.Clone(pool.GetLosses()), func(loss *weirv1.ProcessLoss) bool {
		if loss.Runtime != nil {
			return loss.Runtime.Deployment != d.Name
		}
		inSlot := func(taskID string) bool { return route.Slot(taskID) == route.Slot(loss.TaskId) }
		isReplaced := slices.ContainsFunc(pool.Tasks, func(t *weirv1.Task) bool { return inSlot(t.Id) && t.Id != loss.TaskId && t.Address != "" })
		return d.Replicas == 0 || (isReplaced && !slices.ContainsFunc(holders, inSlot))
	})
}
