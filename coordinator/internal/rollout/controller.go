// Package rollout drives deployments on the leader. It validates new versions, starts and finishes deploy steps, advances,
// promotes or rolls back candidates, and autoscales replicas. The decisions themselves are pure, in package traffic.
//
// Controller gathers their inputs: the load that gateways report, and the feedback in the blob store. Only the load
// history survives a term, so a new leader restarts the current canary step. Package routing carries out the result.
package rollout

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/labeling"
	"github.com/weir-ml/weir/coordinator/internal/routing"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/stateview"
)

// Controller runs the rollouts and autoscaling of all deployments. It is safe for concurrent use.
type Controller struct {
	term     *leader.Term
	routing  *routing.Manager
	feedback *feedback.Board
	labels   *labeling.Manager
	loads    *loadTracker
	history  loadHistory
	verdicts verdictCache
}

// New returns a controller that has observed no load.
func New(t *leader.Term, routes *routing.Manager) *Controller {
	return &Controller{
		term: t, routing: routes, feedback: feedback.NewBoard(t.Blobs()), labels: labeling.NewManager(t.Blobs(), t.Logger()), loads: newLoadTracker(),
	}
}

// Labels returns the manager of the deployments' labeled data.
func (ctl *Controller) Labels() *labeling.Manager { return ctl.labels }

// Run drives deployments until ctx is canceled.
func (ctl *Controller) Run(ctx context.Context) {
	wait.All(ctx, ctl.startDeploySteps, ctl.finishDeploySteps, ctl.controlTraffic, ctl.persistLoad,
		ctl.deleteOldFeedback, ctl.compactFeedback, ctl.joinLabels, ctl.releaseIdleCPU)
}

// decisionInterval is the time between rollout and autoscaling decisions.
const decisionInterval = time.Second

// controlTraffic periodically commits the decisions of package traffic until ctx is canceled.
func (ctl *Controller) controlTraffic(ctx context.Context) {
	ticks := time.Tick(decisionInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticks:
			ctl.decideRollouts(ctx, now)
			ctl.autoscale(ctx, now)
		}
	}
}

func (ctl *Controller) decideRollouts(ctx context.Context, now time.Time) {
	var rollouts []*weirv1.Deployment
	ctl.term.View(func(m *state.Machine) { rollouts = stateview.Rollouts(m) })
	changes := new(weirv1.DeploymentChanges)
	active := make(map[string]bool)
	for _, d := range rollouts {
		active[d.Trial.Id] = true
		decision, verdict := ctl.decideRollout(ctx, d, now, 0)
		change := &weirv1.ChangeDeploymentRequest{Name: d.Name, Reason: recordedReason(decision, verdict), Trial: d.Trial.Id, TrialShare: d.Trial.Share}
		switch decision.Action {
		case traffic.Advance:
			change.Action = weirv1.DeploymentAction_DEPLOYMENT_ACTION_TRAFFIC
			change.Share = float64(decision.Share) / traffic.FullShare
		case traffic.Promote:
			change.Action = weirv1.DeploymentAction_DEPLOYMENT_ACTION_PROMOTE
		case traffic.Rollback:
			change.Action = weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK
		default:
			ctl.notifyOfVerdict(ctx, d, verdict, change.Reason, now)
			continue
		}
		ctl.term.Logger().Info("rollout decided", "deployment", d.Name, "version", d.Trial.Version.Version, "action", change.Action, "reason", decision.Why)
		changes.Changes = append(changes.Changes, change)
	}
	ctl.verdicts.retain(active)
	if len(changes.Changes) == 0 {
		return
	}
	if err := ctl.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeDeployments{ChangeDeployments: changes}}); err != nil {
		ctl.term.Logger().Debug("rollout decisions rejected", "error", err)
	}
}

// recordedReason returns the reason to store in the deployment's history. When a rollout ends, this is the only lasting
// record of the verdict and its warnings.
func recordedReason(decision traffic.Decision, v *traffic.Verdict) string {
	if decision.Action == traffic.Advance {
		return decision.Why
	}
	return strings.ReplaceAll(explainDecision(decision, v), "\n", " ")
}

// decideRollout returns the next action for a rollout whose candidate is serving, and the feedback verdict if its plan
// uses one. timeout bounds the wait for the first read of the feedback.
func (ctl *Controller) decideRollout(ctx context.Context, d *weirv1.Deployment, now time.Time, timeout time.Duration) (traffic.Decision, *traffic.Verdict) {
	plan, err := traffic.ParsePlan(d.Trial.Plan)
	if err != nil {
		return traffic.Decision{Why: err.Error()}, nil
	}
	since, control, treatment := ctl.loads.rolloutStats(d.Name, deploy.CurrentVersion(d), d.Trial, now)
	canary := traffic.CanaryState{Share: d.Trial.Share, Since: since, Control: control, Treatment: treatment}
	if plan.Canary == nil && !d.Trial.Shadow {
		if decision := traffic.Guard(canary); decision.Action != traffic.Continue {
			return decision, nil
		}
	}
	var result feedbackResult
	if plan.Test != nil || (plan.Canary != nil && (plan.Canary.Metric != "" || plan.Canary.NeedsLabels())) {
		result = ctl.latestFeedback(ctx, d, now, timeout)
	}
	switch {
	case plan.Test != nil && result.err != nil:
		return traffic.Decision{Why: "No verdict: " + result.err.Error()}, nil
	case plan.Test != nil:
		return traffic.DecideTest(*plan.Test, *result.verdict), result.verdict
	case plan.Canary != nil:
		if plan.Canary.Metric != "" {
			canary.Verdict = result.verdict // Without a verdict, error rates and latencies still apply.
		}
		canary.Labeled = result.labeled
		return traffic.DecideCanary(*plan.Canary, canary, now), canary.Verdict
	}
	return traffic.Decision{}, nil
}

// autoscale adjusts replica counts to the load.
func (ctl *Controller) autoscale(ctx context.Context, now time.Time) {
	var targets []deploy.Autoscaled
	ctl.term.View(func(m *state.Machine) { targets = stateview.Autoscaled(m) })
	scales := new(weirv1.DeploymentScales)
	for _, target := range targets {
		desired, reason := ctl.loads.scale(target.Name, traffic.Range{Min: target.Least, Max: target.Most}, target.Replicas, now)
		if desired == target.Replicas {
			continue
		}
		ctl.term.Logger().Info("autoscaling replicas", "deployment", target.Name, "from", target.Replicas, "to", desired, "reason", reason)
		scales.Scales = append(scales.Scales, &weirv1.DeploymentScale{Deployment: target.Name, Replicas: desired})
	}
	if len(scales.Scales) == 0 {
		return
	}
	if err := ctl.term.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ScaleDeployments{ScaleDeployments: scales}}); err != nil {
		ctl.term.Logger().Debug("replica count changes rejected", "error", err)
	}
}

// RecordLoad records the load that a node's gateway reports each second. It does not go through Raft.
func (ctl *Controller) RecordLoad(node string, load *weirv1.ServingLoad) {
	now := time.Now()
	ctl.loads.record(node, load, now)
	ctl.history.record(load, now)
	ctl.routing.NoteRequests(load, now)
}

// verdictInterval is the time between reads of a rollout's feedback, which matches how often feedback is written.
const verdictInterval = feedback.UploadInterval

// verdictCache caches the feedback results by rollout id. They are refreshed in the background, so that a slow store
// does not block the decision loop.
type verdictCache struct {
	mu   sync.Mutex // guards byID and its values
	byID map[string]*feedbackRead
}

// feedbackRead is the cached feedback of a rollout at its current traffic share.
type feedbackRead struct {
	share      uint32
	start      time.Time     // start of the latest read
	inProgress bool          // a read is in progress
	firstDone  chan struct{} // closed after the first read
	result     feedbackResult
}

// feedbackResult is the outcome of reading a rollout's feedback.
type feedbackResult struct {
	verdict     *traffic.Verdict
	differences *traffic.Differences // for a shadow rollout
	labeled     *traffic.Labeled     // for a canary that needs labels
	err         error
}

// errUnread means that the first read of the feedback has not finished.
var errUnread = errors.New("feedback from clients and gateways is still being read")

// latestFeedback returns the cached feedback, and starts a refresh if it is stale. It waits until now+timeout for the
// first read.
func (ctl *Controller) latestFeedback(ctx context.Context, d *weirv1.Deployment, now time.Time, timeout time.Duration) feedbackResult {
	v := &ctl.verdicts
	v.mu.Lock()
	r := v.byID[d.Trial.Id]
	if r == nil || r.share != d.Trial.Share {
		r = &feedbackRead{share: d.Trial.Share, firstDone: make(chan struct{}), result: feedbackResult{err: errUnread}}
		if v.byID == nil {
			v.byID = make(map[string]*feedbackRead)
		}
		v.byID[d.Trial.Id] = r
	}
	if !r.inProgress && now.Sub(r.start) >= verdictInterval {
		r.inProgress, r.start = true, now
		ctl.term.Go(func() { ctl.readFeedback(r, d, now) })
	}
	v.mu.Unlock()
	if timeout > 0 {
		wait.Until(ctx, r.firstDone, now.Add(timeout)) // The deadline is shared, so a request for many rollouts waits only once.
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return r.result
}

// readFeedback refreshes r from the store. Only the end of the term cancels it.
func (ctl *Controller) readFeedback(r *feedbackRead, d *weirv1.Deployment, now time.Time) {
	var found feedbackResult
	rollout := d.Trial
	if rollout.Shadow {
		differences, err := ctl.feedback.Differences(ctl.term.Context(), rollout, now)
		found = feedbackResult{differences: &differences, err: err}
	} else {
		verdict, err := ctl.feedback.Verdict(ctl.term.Context(), rollout, rollout.ShareAt.AsTime(), now)
		found = feedbackResult{verdict: &verdict, err: err}
	}
	plan, _ := traffic.ParsePlan(rollout.Plan) // decideRollout reports an invalid plan.
	if found.err == nil && plan.Canary != nil && plan.Canary.NeedsLabels() {
		found.labeled, found.err = ctl.feedback.Labeled(ctl.term.Context(), d, plan.Canary.Window.Duration(), now)
	}
	if found.err != nil {
		found = feedbackResult{err: found.err}
		ctl.term.Logger().Warn("cannot read rollout feedback", "rollout", rollout.Id, "error", found.err)
	}
	ctl.verdicts.mu.Lock()
	defer ctl.verdicts.mu.Unlock()
	r.result, r.inProgress = found, false
	if !wait.IsClosed(r.firstDone) {
		close(r.firstDone)
	}
}

// retain evicts the rollouts that are not active.
func (v *verdictCache) retain(active map[string]bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.byID, func(id string, _ *feedbackRead) bool { return !active[id] })
}

// feedbackCleanupInterval is the time between deletions of the feedback of finished rollouts.
const feedbackCleanupInterval = time.Hour

// deleteOldFeedback deletes the stored feedback of finished rollouts and removed deployments until ctx is canceled.
func (ctl *Controller) deleteOldFeedback(ctx context.Context) {
	for ctl.term.Blobs().Store != nil { // nil in some tests
		wait.Until(ctx, nil, time.Now().Add(feedbackCleanupInterval))
		if ctx.Err() != nil {
			return
		}
		var active []string
		ctl.term.View(func(m *state.Machine) {
			active = stateview.RolloutIDs(m)
			for name := range stateview.CreationTimes(m) {
				active = append(active, feedback.DeploymentID(name))
			}
		})
		now, err := ctl.term.Clock().DeletionTime(ctx)
		if err == nil {
			err = ctl.feedback.Prune(ctx, active, now)
		}
		if err != nil && ctx.Err() == nil {
			ctl.term.Logger().Warn("cannot delete the feedback of finished rollouts", "error", err)
		}
	}
}

// Describe returns the status of a deployment that routing.Manager.FillReplicas has completed.
func (ctl *Controller) Describe(ctx context.Context, d *weirv1.Deployment, now time.Time) *weirv1.ShowDeploymentResponse {
	response := &weirv1.ShowDeploymentResponse{Deployment: d, Summary: routing.Summarize(d)}
	defer ctl.term.View(func(m *state.Machine) {
		response.Summary = strings.TrimSpace(response.Summary + " " + stateview.HoldReason(m, d))
	})
	share := 1.0
	if rollout := d.Trial; rollout.GetReady() {
		share = float64(rollout.Share) / traffic.FullShare
		candidate := ctl.loads.stats(d.Name, rollout.Version, rollout.Shadow, now)
		candidate.Share = share
		response.Versions = append(response.Versions, candidate)
		share = 1 - share
		if rollout.Shadow {
			share = 1
		}
		response.Verdict, response.Trial = ctl.describeRollout(ctx, d, now)
		if c := response.Trial.GetComparison(); c != nil {
			response.Summary = strings.TrimSuffix(response.Summary, ".") + ": " + traffic.Brief(c) + "."
		}
	}
	if version := deploy.CurrentVersion(d); version != nil {
		stats := ctl.loads.stats(d.Name, version, false, now)
		stats.Share = share
		response.Versions = append([]*weirv1.VersionFigures{stats}, response.Versions...)
	}
	return response
}

// feedbackTimeout is how long a status request waits for feedback before it responds without it.
const feedbackTimeout = 2 * time.Second

// describeRollout returns the state of a rollout and its pending decision, as text and as structured data.
func (ctl *Controller) describeRollout(ctx context.Context, d *weirv1.Deployment, now time.Time) (string, *weirv1.TrialStatus) {
	plan, _ := traffic.ParsePlan(d.Trial.Plan) // decideRollout reports an invalid plan.
	since, control, treatment := ctl.loads.rolloutStats(d.Name, deploy.CurrentVersion(d), d.Trial, now)
	canary := traffic.CanaryState{Share: d.Trial.Share, Since: since, Control: control, Treatment: treatment}
	if d.Trial.Shadow {
		result := ctl.latestFeedback(ctx, d, now, feedbackTimeout)
		if result.err != nil {
			return "No comparison: " + result.err.Error(), traffic.Status(plan, canary, true, now)
		}
		return result.differences.Text, traffic.Status(plan, canary, true, now)
	}
	decision, v := ctl.decideRollout(ctx, d, now, feedbackTimeout)
	canary.Verdict = v
	if plan.Canary != nil && plan.Canary.NeedsLabels() {
		canary.Labeled = ctl.latestFeedback(ctx, d, now, feedbackTimeout).labeled
	}
	status := traffic.Status(plan, canary, false, now)
	if plan.Canary != nil {
		status.Checks = plan.Canary.Checks()
	}
	text := explainDecision(decision, v)
	if v == nil && d.Trial.By != "" { // This note is normally part of the verdict, but there is no verdict without a metric.
		v = ctl.latestFeedback(ctx, d, now, feedbackTimeout).verdict
		if v != nil {
			text = strings.TrimSpace(text + "\n" + v.Sums.KeylessNote())
		}
	}
	return text, status
}

// explainDecision joins the reason for a decision, the verdict and its warnings.
func explainDecision(decision traffic.Decision, v *traffic.Verdict) string {
	parts := []string{decision.Why}
	if v != nil && v.Text != decision.Why {
		parts = append(parts, v.Text)
	}
	if v != nil {
		parts = append(parts, v.Notes...)
	}
	return strings.TrimSpace(strings.Join(parts, "\n"))
}
