package models

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/driftsummary"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/notifier"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

const (
	// driftInterval is the pause between two checks of the deployments that subscribe to drift.
	driftInterval = 30 * time.Second
	// maxDriftChecks limits concurrent requests for statistics.
	maxDriftChecks = 4
)

// NotifyOfDrift raises an alert for each subscribed deployment that shows drift, until ctx is canceled. The statistics are
// in the memory of serving processes, so the leader has to poll.
func (s *Service) NotifyOfDrift(ctx context.Context, t *leader.Term) {
	c := &call{t, s}
	for wait.Sleep(ctx, driftInterval) {
		var alerts []*weirv1.DeploymentCondition
		t.View(func(m *state.Machine) { alerts = m.DriftAlerts(time.Now()) })
		var checks errgroup.Group
		checks.SetLimit(maxDriftChecks)
		for _, alert := range alerts {
			checks.Go(func() error { c.raiseIfDrifted(ctx, alert); return nil })
		}
		_ = checks.Wait() // The goroutines return no errors.
	}
}

func (c *call) raiseIfDrifted(ctx context.Context, alert *weirv1.DeploymentCondition) {
	var d *weirv1.Deployment
	var records *weirv1.ShowRecordsResponse
	var err error
	if c.View(func(m *state.Machine) { d, err = m.FindDeployment(alert.Deployment) }); err == nil {
		records, err = c.records(ctx, d)
	}
	if err != nil {
		c.Logger().Debug("cannot check for drift", "deployment", alert.Deployment, "error", err)
	} else if records.Drift == driftsummary.Drift {
		alert.Cause = records.Summary
		notifier.Alert(ctx, c.Term, alert)
	}
}

// checkSubscriptions returns an error unless the caller's team may use the destinations that a deploy specifies.
func (c *call) checkSubscriptions(m *state.Machine, subscriptions []workflow.Subscription) error {
	if err := m.CheckFeature("notify", state.RuleNotify, edition.Notifications); err != nil && len(subscriptions) > 0 {
		return err
	}
	for _, s := range subscriptions {
		if err := m.CheckDestination(c.Team(), s.To); err != nil {
			return err
		}
	}
	return nil
}
