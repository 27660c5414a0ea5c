package monitoring

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/dismissal"
	"github.com/weir-ml/weir/coordinator/internal/driftsummary"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/stateview"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// decisionWindow is how long a decided rollout is listed.
	decisionWindow = 7 * 24 * time.Hour
	// maxAlerts limits the alerts in a response, and each list of a dismissal.
	maxAlerts = 100
	// maxAlertIDBytes is an upper bound on the length of an alert's id.
	maxAlertIDBytes = 400

	// driftTTL is how long the result of a drift check is reused. driftTimeout bounds all checks of one call.
	driftTTL, driftTimeout = 30 * time.Second, 3 * time.Second
	maxConcurrentChecks    = 8
)

// ListDeploymentAlerts lists deployments with drift, and recently decided rollouts.
func (h Handler) ListDeploymentAlerts(ctx context.Context, _ *weirv1.ListDeploymentAlertsRequest) (*weirv1.ListDeploymentAlertsResponse, error) {
	c := h.newCall(ctx)
	// Only a deployment that receives requests can drift, and there are few of those compared to all that exist.
	active := c.rollout.RecentlyUsed()
	var decisions []stateview.Decision
	if err := c.Read(ctx, func(m *state.Machine) {
		active = slices.DeleteFunc(active, func(name string) bool { return !m.IsVisible(access.KindDeployment, name) })
		decisions = stateview.Decisions(m, time.Now().Add(-decisionWindow))
	}); err != nil {
		return nil, err
	}
	response := new(weirv1.ListDeploymentAlertsResponse)
	response.Alerts, response.Unchecked = c.checkDrift(ctx, active)
	slices.SortStableFunc(decisions, func(a, b stateview.Decision) int { return b.Time.Compare(a.Time) })
	for _, d := range decisions {
		kind := "rolled back"
		if d.Promoted {
			kind = "promoted"
		}
		response.Alerts = append(response.Alerts, &weirv1.DeploymentAlert{
			Id: fmt.Sprintf("%s/decision/%d", d.Deployment, d.Change), Kind: kind, Deployment: d.Deployment, Version: d.Version,
			Text: d.Reason, Time: timestamppb.New(d.Time),
		})
	}
	dismissed, err := c.dismissals.Get(ctx, auth.CallOf(ctx).User)
	if err != nil {
		c.Logger().Debug("dismissed alerts are listed again", "error", err)
	}
	response.Alerts = slices.DeleteFunc(response.Alerts, func(a *weirv1.DeploymentAlert) bool { return dismissed.HidesAlert(a.Id) })
	response.Alerts = response.Alerts[:min(len(response.Alerts), maxAlerts)]
	return response, nil
}

// checkDrift returns an alert for each deployment whose current version has drift, and how many checks failed.
func (c *call) checkDrift(ctx context.Context, names []string) (alerts []*weirv1.DeploymentAlert, unchecked uint32) {
	ctx, cancel := context.WithTimeout(ctx, driftTimeout)
	defer cancel()
	results := c.drift.fresh(names, time.Now())
	var group errgroup.Group
	group.SetLimit(maxConcurrentChecks)
	for i, name := range names {
		if results[i] == nil {
			group.Go(func() error {
				if stats, err := c.records.ShowRecords(ctx, &weirv1.ShowRecordsRequest{Name: name}); err == nil {
					results[i] = c.drift.put(name, stats, time.Now())
				}
				return nil
			})
		}
	}
	_ = group.Wait() // The goroutines return no errors.
	for _, result := range results {
		if result == nil {
			unchecked++
		} else if result.alert != nil {
			alerts = append(alerts, result.alert)
		}
	}
	return alerts, unchecked
}

// driftCache shares the results of drift checks among browsers. The zero value is empty.
type driftCache struct {
	mu     sync.Mutex // guards byName
	byName map[string]*driftResult
}

// driftResult is immutable.
type driftResult struct {
	checkedAt time.Time
	alert     *weirv1.DeploymentAlert // nil without drift
}

// fresh drops the expired results, and returns the result or nil for each name.
func (c *driftCache) fresh(names []string, now time.Time) []*driftResult {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byName, func(_ string, r *driftResult) bool { return now.Sub(r.checkedAt) > driftTTL })
	results := make([]*driftResult, len(names))
	for i, name := range names {
		results[i] = c.byName[name]
	}
	return results
}

func (c *driftCache) put(name string, stats *weirv1.ShowRecordsResponse, now time.Time) *driftResult {
	result := &driftResult{checkedAt: now}
	if stats.Drift == driftsummary.Drift && len(stats.Versions) > 0 {
		v := stats.Versions[0]
		result.alert = &weirv1.DeploymentAlert{
			Id: fmt.Sprintf("%s/drift/%s@%d", name, v.Model, v.Version), Kind: "drift", Deployment: name, Version: v.Version, Text: stats.Summary,
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil {
		c.byName = make(map[string]*driftResult)
	}
	c.byName[name] = result
	return result
}

// DismissAlerts hides failed runs and deployment alerts from the caller's home page.
func (h Handler) DismissAlerts(ctx context.Context, request *weirv1.DismissAlertsRequest) (*weirv1.DismissAlertsResponse, error) {
	if len(request.GetRuns()) > maxAlerts || len(request.GetAlerts()) > maxAlerts {
		return nil, status.Errorf(codes.InvalidArgument, "dismiss: too many items; send at most %d runs and %d alerts, or set all_runs", maxAlerts, maxAlerts)
	}
	c := h.newCall(ctx)
	runs, errs, err := c.finder.For(c.Term).FindAll(ctx, request.GetRuns())
	if err != nil {
		return nil, err
	}
	var items []string
	for i, run := range runs {
		if errs[i] != nil {
			return nil, errs[i]
		}
		items = append(items, dismissal.Run(run.Id))
	}
	for _, id := range request.GetAlerts() {
		if len(id) > maxAlertIDBytes {
			return nil, status.Error(codes.InvalidArgument, "alerts: an id is too long; use the ids that the list of alerts returns")
		}
		items = append(items, dismissal.Alert(id))
	}
	if request.GetAllRuns() {
		items = append(items, dismissal.AllRuns(c.Teams())...)
	}
	if len(items) == 0 {
		return new(weirv1.DismissAlertsResponse), nil
	}
	return new(weirv1.DismissAlertsResponse), c.dismissals.Add(ctx, auth.CallOf(ctx).User, items, time.Now())
}
