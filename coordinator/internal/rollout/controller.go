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
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/routing"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/traffic"
)

// Controller runs the rollouts and autoscaling of all deployments. It is safe for concurrent use.
type Controller struct {
	term     *leader.Term
	routing  *routing.Manager
	board    *feedback.Board
	loads    *loads
	history  loadHistory
	verdicts verdicts
}

// New returns a controller that has observed no load.
func New(t *leader.Term, routes *routing.Manager) *Controller {
	return &Controller{term: t, routing: routes, board: feedback.NewBoard(t.Blobs()), loads: newLoads()}
}

// Run drives deployments until ctx ends.
func (ctl *Controller) Run(ctx context.Context) {
	wait.All(ctx, ctl.startDeploySteps, ctl.finishDeploySteps, ctl.controlTraffic, ctl.persistLoad, ctl.deleteOldFeedback, ctl.releaseIdleCPU)
}

// Package traffic decides what becomes of trials, and how many replicas there are. Here the leader tells it what gateways see, and proposes
// what it says. What it knows of the load it keeps in its memory: the next leader begins to count anew, and a step of a canary with it.

const decisionInterval = time.Second

// controlTraffic runs until ctx ends.
func (ctl *Controller) controlTraffic(ctx context.Context) {
	ticker := time.NewTicker(decisionInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			ctl.decideRollouts(ctx, now)
			ctl.autoscale(ctx, now)
		}
	}
}

func (ctl *Controller) decideRollouts(ctx context.Context, now time.Time) {
	var trials []*weirv1.Deployment
	ctl.term.View(func(m *state.Machine) { trials = m.Trials() })
	changes := new(weirv1.DeploymentChanges)
	living := make(map[string]bool)
	for _, d := range trials {
		living[d.Trial.Id] = true
		decision, verdict := ctl.decideRollout(ctx, d, now, 0)
		change := &weirv1.ChangeDeploymentRequest{Name: d.Name, Reason: recordedReason(decision, verdict), Trial: d.Trial.Id, TrialShare: d.Trial.Share}
		switch decision.Action {
		case traffic.Advance:
			change.Action, change.Share = weirv1.DeploymentAction_DEPLOYMENT_ACTION_TRAFFIC, float64(decision.Share)/traffic.Whole
		case traffic.Promote:
			change.Action = weirv1.DeploymentAction_DEPLOYMENT_ACTION_PROMOTE
		case traffic.Rollback:
			change.Action = weirv1.DeploymentAction_DEPLOYMENT_ACTION_ROLLBACK
		default:
			continue
		}
		ctl.term.Logger().Info("rollout decided", "deployment", d.Name, "version", d.Trial.Version.Version, "action", change.Action, "reason", decision.Why)
		changes.Changes = append(changes.Changes, change)
	}
	ctl.verdicts.keep(living)
	if len(changes.Changes) == 0 {
		return
	}
	if _, err := ctl.term.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChangeDeployments{ChangeDeployments: changes}}); err != nil {
		ctl.term.Logger().Debug("rollout decisions rejected", "error", err)
	}
}

// recordedReason returns the text for the deployment's history. When a trial ends, it is all that remains of the verdict
// and its warnings.
func recordedReason(decision traffic.Decision, v *traffic.Verdict) string {
	if decision.Action == traffic.Advance {
		return decision.Why
	}
	return strings.ReplaceAll(explainDecision(decision, v), "\n", " ")
}

// decideRollout says what becomes of a trial that answers, and what feedback tells of it if that matters. patience is how long that may take
// for a trial of which nothing is known yet.
func (ctl *Controller) decideRollout(ctx context.Context, d *weirv1.Deployment, now time.Time, patience time.Duration) (traffic.Decision, *traffic.Verdict) {
	plan, err := traffic.ParsePlan(d.Trial.Plan)
	if err != nil {
		return traffic.Decision{Why: err.Error()}, nil
	}
	since, control, treatment := ctl.loads.trial(d.Name, state.InPlace(d), d.Trial, now)
	seen := traffic.CanaryState{Share: d.Trial.Share, Since: since, Control: control, Treatment: treatment}
	if plan.Canary == nil && !d.Trial.Shadow {
		if decision := traffic.Guard(seen); decision.Action != traffic.Continue {
			return decision, nil
		}
	}
	var known feedbackResult
	if plan.Test != nil || plan.Canary != nil && plan.Canary.Metric != "" {
		known = ctl.latestFeedback(ctx, d, now, patience)
	}
	switch {
	case plan.Test != nil && known.err != nil:
		return traffic.Decision{Why: "No verdict: " + known.err.Error()}, nil
	case plan.Test != nil:
		return traffic.DecideTest(*plan.Test, *known.verdict), known.verdict
	case plan.Canary != nil:
		seen.Verdict = known.verdict // Without it, errors and times still count.
		return traffic.DecideCanary(*plan.Canary, seen, now), known.verdict
	}
	return traffic.Decision{}, nil
}

// autoscale lets the number of replicas follow the load.
func (ctl *Controller) autoscale(ctx context.Context, now time.Time) {
	var ranges []state.Elastic
	ctl.term.View(func(m *state.Machine) { ranges = m.Elastic() })
	scales := new(weirv1.DeploymentScales)
	for _, e := range ranges {
		wanted, why := ctl.loads.scale(e.Name, traffic.Range{Min: e.Least, Max: e.Most}, e.Replicas, now)
		if wanted == e.Replicas {
			continue
		}
		ctl.term.Logger().Info("autoscaling replicas", "deployment", e.Name, "from", e.Replicas, "to", wanted, "reason", why)
		scales.Scales = append(scales.Scales, &weirv1.DeploymentScale{Deployment: e.Name, Replicas: wanted})
	}
	if len(scales.Scales) == 0 {
		return
	}
	if _, err := ctl.term.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_ScaleDeployments{ScaleDeployments: scales}}); err != nil {
		ctl.term.Logger().Debug("replica count changes rejected", "error", err)
	}
}

// RecordLoad notes what the gateway of a node has seen in the last second. Nothing of it goes through the log.
func (ctl *Controller) RecordLoad(node string, load *weirv1.ServingLoad) {
	now := time.Now()
	ctl.loads.record(node, load, now)
	ctl.history.record(load, now)
	ctl.routing.NoteRequests(load, now)
}

// verdictInterval is the time between two looks at the feedback of a trial, which comes no quicker.
const verdictInterval = feedback.Every

// verdicts are what feedback tells of each trial, by its id. The store may take long, so it is asked beside the loop that decides about all
// trials, which goes by what was read last.
type verdicts struct {
	mu   sync.Mutex // guards byID and what is in it
	byID map[string]*feedbackRead
}

// feedbackRead is what was read of a trial since it has its share.
type feedbackRead struct {
	share  uint32
	began  time.Time     // the last look
	busy   bool          // it goes on
	first  chan struct{} // closed after the first look
	result feedbackResult
}

// feedbackResult is what a trial's feedback says, or why that is not known.
type feedbackResult struct {
	verdict     *traffic.Verdict
	differences *traffic.Differences // of a version in the shadow
	err         error
}

// errUnread says that nobody has looked yet, or that the store takes long.
var errUnread = errors.New("feedback from clients and gateways is still being read")

// latestFeedback returns what was read last, and looks again now and then. patience is how long the first look may take.
func (ctl *Controller) latestFeedback(ctx context.Context, d *weirv1.Deployment, now time.Time, patience time.Duration) feedbackResult {
	v := &ctl.verdicts
	v.mu.Lock()
	r := v.byID[d.Trial.Id]
	if r == nil || r.share != d.Trial.Share {
		r = &feedbackRead{share: d.Trial.Share, first: make(chan struct{}), result: feedbackResult{err: errUnread}}
		if v.byID == nil {
			v.byID = make(map[string]*feedbackRead)
		}
		v.byID[d.Trial.Id] = r
	}
	if !r.busy && now.Sub(r.began) >= verdictInterval {
		r.busy, r.began = true, now
		ctl.term.Go(func() { ctl.readFeedback(r, d.Trial, now) })
	}
	v.mu.Unlock()
	if patience > 0 {
		wait.Until(ctx, r.first, now.Add(patience)) // Whoever looks at many trials waits once.
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return r.result
}

// readFeedback asks the store, as long as that takes or until the term ends.
func (ctl *Controller) readFeedback(r *feedbackRead, trial *weirv1.Trial, now time.Time) {
	var found feedbackResult
	if trial.Shadow {
		differences, err := ctl.board.Differences(ctl.term.Context(), trial, now)
		found = feedbackResult{differences: &differences, err: err}
	} else {
		verdict, err := ctl.board.Verdict(ctl.term.Context(), trial, trial.ShareAt.AsTime(), now)
		found = feedbackResult{verdict: &verdict, err: err}
	}
	if found.err != nil {
		found = feedbackResult{err: found.err}
		ctl.term.Logger().Warn("cannot read rollout feedback", "trial", trial.Id, "error", found.err)
	}
	ctl.verdicts.mu.Lock()
	defer ctl.verdicts.mu.Unlock()
	r.result, r.busy = found, false
	select {
	case <-r.first:
	default:
		close(r.first)
	}
}

// keep forgets those of trials that have ended.
func (v *verdicts) keep(living map[string]bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.byID, func(id string, _ *feedbackRead) bool { return !living[id] })
}

// forgetEvery is the pause between two looks for what is stored of trials that have ended.
const forgetEvery = time.Hour

// deleteOldFeedback deletes what is stored of trials that have ended, until ctx ends.
func (ctl *Controller) deleteOldFeedback(ctx context.Context) {
	for ctl.term.Blobs().Store != nil { // In some tests there is none.
		if wait.Until(ctx, nil, time.Now().Add(forgetEvery)); ctx.Err() != nil {
			return
		}
		var living []string
		ctl.term.View(func(m *state.Machine) { living = m.TrialIDs() })
		if err := ctl.board.Forget(ctx, living, time.Now()); err != nil && ctx.Err() == nil {
			ctl.term.Logger().Warn("cannot delete the feedback of finished rollouts", "error", err)
		}
	}
}

// Describe tells how a complete deployment goes.
func (ctl *Controller) Describe(ctx context.Context, d *weirv1.Deployment, now time.Time) *weirv1.ShowDeploymentResponse {
	response := &weirv1.ShowDeploymentResponse{Deployment: d, Summary: routing.Summarize(d)}
	share := 1.0
	if trial := d.Trial; trial.GetReady() {
		share = float64(trial.Share) / traffic.Whole
		tried := ctl.loads.figures(d.Name, trial.Version, trial.Shadow, now)
		tried.Share = share
		response.Versions = append(response.Versions, tried)
		if share = 1 - share; trial.Shadow {
			share = 1
		}
		response.Verdict, response.Trial = ctl.describeRollout(ctx, d, now)
		if c := response.Trial.GetComparison(); c != nil {
			response.Summary = strings.TrimSuffix(response.Summary, ".") + ": " + traffic.Brief(c) + "."
		}
	}
	if version := state.InPlace(d); version != nil {
		figures := ctl.loads.figures(d.Name, version, false, now)
		figures.Share = share
		response.Versions = append([]*weirv1.VersionFigures{figures}, response.Versions...)
	}
	return response
}

// feedbackTimeout is how long whoever looks at a trial waits for the store. Then the rest is shown without.
const feedbackTimeout = 2 * time.Second

// describeRollout says what is known of a trial, and what decides about it: in words, and for those who draw it.
func (ctl *Controller) describeRollout(ctx context.Context, d *weirv1.Deployment, now time.Time) (string, *weirv1.TrialStatus) {
	plan, _ := traffic.ParsePlan(d.Trial.Plan) // A damaged one is told below.
	since, control, treatment := ctl.loads.trial(d.Name, state.InPlace(d), d.Trial, now)
	seen := traffic.CanaryState{Share: d.Trial.Share, Since: since, Control: control, Treatment: treatment}
	if d.Trial.Shadow {
		known := ctl.latestFeedback(ctx, d, now, feedbackTimeout)
		if known.err != nil {
			return "No comparison: " + known.err.Error(), traffic.Status(plan, seen, true, now)
		}
		return known.differences.Text, traffic.Status(plan, seen, true, now)
	}
	decision, v := ctl.decideRollout(ctx, d, now, feedbackTimeout)
	seen.Verdict = v
	status := traffic.Status(plan, seen, false, now)
	if plan.Canary != nil {
		status.Checks = plan.Canary.Checks()
	}
	return explainDecision(decision, v), status
}

// explainDecision says what is decided, what feedback tells, and what a reader should know besides.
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
