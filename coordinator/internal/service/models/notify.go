package models

import (
	"context"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/driftsummary"
	"github.com/weir-ml/weir/coordinator/internal/notifier"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"golang.org/x/sync/errgroup"
)

const (
	// driftInterval is the pause between two checks for drift.
	driftInterval = 30 * time.Second
	// maxDriftChecks limits concurrent requests for statistics.
	maxDriftChecks = 4
)

// WatchDrift records the drift of the deployments that have traffic, until ctx is canceled. It raises an alert for each
// deployment that shows drift and has a subscription. The statistics are in the memory of serving processes, so the
// leader has to poll.
func (s *Service) WatchDrift(ctx context.Context, t *leader.Term) {
	c := &call{t, s}
	for last := time.Now(); wait.Sleep(ctx, driftInterval); {
		now := time.Now()
		alerts := make(map[string]*weirv1.DeploymentCondition) // by deployment; nil without a subscription
		for _, name := range c.rollout.UsedSince(last, now) {
			alerts[name] = nil
		}
		t.View(func(m *state.Machine) {
			for _, alert := range stateview.DriftAlerts(m, now) {
				alerts[alert.Deployment] = alert
			}
		})
		var checks errgroup.Group
		checks.SetLimit(maxDriftChecks)
		for name, alert := range alerts {
			checks.Go(func() error { c.checkDrift(ctx, name, alert); return nil })
		}
		_ = checks.Wait() // The goroutines return no errors.
		last = now
	}
}

func (c *call) checkDrift(ctx context.Context, name string, alert *weirv1.DeploymentCondition) {
	var d *weirv1.Deployment
	var records *weirv1.ShowRecordsResponse
	var err error
	c.View(func(m *state.Machine) { d, err = stateview.FindDeployment(m, name) })
	if err == nil {
		records, err = c.records(ctx, d)
	}
	if err != nil {
		c.Logger().Debug("cannot check for drift", "deployment", name, "error", err)
		return
	}
	for _, figures := range records.Versions {
		c.rollout.RecordDrift(name, figures, time.Now())
	}
	if alert != nil && records.Drift == driftsummary.Drift {
		alert.Cause = records.Summary
		notifier.Alert(ctx, c.Term, alert)
	}
}

// checkSubscriptions returns an error unless the caller's team may use the destinations that a deploy specifies.
func (c *call) checkSubscriptions(m *state.Machine, subscriptions []workflow.Subscription) error {
	for _, s := range subscriptions {
		if err := m.Outboxes().CheckDestination(c.Team(), s.To); err != nil {
			return err
		}
	}
	return nil
}
