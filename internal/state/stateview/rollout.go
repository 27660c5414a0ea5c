package stateview

import (
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/run/notify"
	"github.com/weir-ml/weir/internal/state/deploy"
	"github.com/weir-ml/weir/internal/state/rules"
)

// LabeledDeployments returns the deployments that have labels, or had them and may still have open windows.
func LabeledDeployments(m *state.Machine) []*weirv1.Deployment {
	return rules.CloneMatching(m.VisibleDeployments(), func(d *weirv1.Deployment) bool { return d.Settings.GetLabeled() })
}

// DriftAlerts returns, for each deployment that would notify of drift now, the alert without its cause.
func DriftAlerts(m *state.Machine, now time.Time) (alerts []*weirv1.DeploymentCondition) {
	for _, d := range m.VisibleDeployments() {
		if len(d.Settings.GetNotify()) == 0 {
			continue
		}
		if alert := (&weirv1.DeploymentCondition{Deployment: d.Name, Event: notify.Drift, Subject: d.Digest}); deploy.IsNewAlert(d, alert, now) {
			alerts = append(alerts, alert)
		}
	}
	return alerts
}

// Rollouts returns the deployments whose candidate is receiving traffic.
func Rollouts(m *state.Machine) []*weirv1.Deployment {
	return rules.CloneMatching(m.VisibleDeployments(), func(d *weirv1.Deployment) bool { return d.GetTrial().GetReady() })
}

// RolloutIDs returns the ids of all rollouts, including those whose candidate is still loading.
func RolloutIDs(m *state.Machine) (ids []string) {
	for _, d := range m.VisibleDeployments() {
		if d.Trial != nil {
			ids = append(ids, d.Trial.Id)
		}
	}
	return ids
}

// CreationTimes returns when each deployment was created, by name.
func CreationTimes(m *state.Machine) map[string]time.Time {
	times := make(map[string]time.Time, len(m.VisibleDeployments()))
	for _, d := range m.VisibleDeployments() {
		times[d.Name] = d.CreatedAt.AsTime()
	}
	return times
}

// CreationTime returns when a deployment was created, or the zero time if there is none of that name.
func CreationTime(m *state.Machine, name string) time.Time {
	if d := m.DeploymentByName(name); d != nil {
		return d.CreatedAt.AsTime()
	}
	return time.Time{}
}

// Autoscaled returns the deployments that have a range of replicas.
func Autoscaled(m *state.Machine) (found []deploy.Autoscaled) {
	for _, d := range m.VisibleDeployments() {
		if d.MostReplicas > d.LeastReplicas {
			found = append(found, deploy.Autoscaled{Name: d.Name, Least: d.LeastReplicas, Most: d.MostReplicas, Replicas: d.Replicas})
		}
	}
	return found
}
