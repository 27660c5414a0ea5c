package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/notify"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/serve/traffic"
)

// This file turns the events of runs, schedules and deployments into notifications. A title consists of validated names,
// numbers and times. Text that users or their programs wrote goes only into the cause (NT4).

// runNotification returns a notification about a run. predicate completes the title.
func runNotification(run *weirv1.Run, event, predicate, cause string) *weirv1.Notification {
	if t := run.LogicalTime; t.GetIntervalStart() != t.GetIntervalEnd() { // It distinguishes the runs of a backfill.
		predicate = timetable.Instant(t).Format("for 2006-01-02 15:04 ") + predicate
	}
	return &weirv1.Notification{
		Event: event, Title: fmt.Sprintf("Run %d of %s %s", run.Number, run.Workflow, predicate), Cause: cause,
		Team: run.Team, Workflow: run.Workflow, Run: run.Number, RunId: run.Id, Schedule: run.Schedule, ScheduledAt: run.FiredAt,
	}
}

// notifyOutcome is called when a run has changed its state. It notifies of a failure or a success, but not of a
// cancellation, which a user or the overlap policy has requested.
func (c change) notifyOutcome(run *weirv1.Run) {
	subscriptions := run.Notify
	if len(subscriptions) == 0 && (run.StartError != "" || run.DeadlineMissed) { // The workflow may not have been compiled.
		if s := c.schedule(run.Schedule); teamName(s.GetTeam()) == teamName(run.Team) { // Another team may have taken the name.
			subscriptions = s.GetNotify()
		}
	}
	if len(subscriptions) == 0 || run.Parent != "" {
		return
	}
	step, cause := run.Failure.GetStep(), run.Failure.GetMessage()
	if step != "" {
		cause = "step " + step + ": " + cause
	}
	var n *weirv1.Notification
	switch {
	case run.State == weirv1.RunState_RUN_STATE_SUCCEEDED:
		n = runNotification(run, notify.Success, "succeeded", "")
	case run.State != weirv1.RunState_RUN_STATE_FAILED:
		return
	case run.DeadlineMissed:
		n = runNotification(run, notify.Deadline, "missed its deadline", cmp.Or(cause, run.StartError))
	case run.StartError != "":
		n = runNotification(run, notify.StartFailure, "could not start", run.StartError)
	default:
		n = runNotification(run, notify.Failure, "failed", cause)
	}
	n.Step = step
	c.enqueue(subscriptions, n)
}

// notifyApproval notifies of a step that has started to wait for approval. A child run has no subscriptions, and would
// wait unnoticed, so those of its root apply.
func (c change) notifyApproval(run *weirv1.Run, step *weirv1.Step) {
	n := runNotification(run, notify.Approval, "awaits approval of step "+step.Name, step.Approval.GetMessage())
	n.Step = step.Name
	c.enqueue(c.rootRun(run).GetNotify(), n)
}

// notifyStartFailure notifies of a schedule that cannot start, if no run records the failure. firing may be nil.
func (c change) notifyStartFailure(s *weirv1.Schedule, firing *weirv1.Firing, cause string) {
	c.enqueue(s.Notify, &weirv1.Notification{
		Event: notify.StartFailure, Title: "Schedule " + s.Name + " cannot start runs", Cause: cause,
		Team: s.Team, Workflow: s.Name, Schedule: s.Name, ScheduledAt: firing.GetTime(),
	})
}

// The outcomes of a rollout that has ended.
const (
	outcomePromoted   = "promoted"
	outcomeRolledBack = "rolled_back"
)

// verdicts maps the verdicts of an A/B test to the outcome and the predicate of their notifications.
var verdicts = map[traffic.Outcome]struct{ outcome, predicate string }{
	traffic.Better:     {"better", "won its A/B test"},
	traffic.Worse:      {"worse", "lost its A/B test"},
	traffic.Equal:      {"equal", "is equivalent to the current version in its A/B test"},
	traffic.WrongSplit: {"sample_ratio_mismatch", "has a sample ratio mismatch in its A/B test"},
}

func (c change) notifyDeployment(d *weirv1.Deployment, v *weirv1.ServedVersion, event, outcome, predicate, cause string) {
	c.enqueue(d.Settings.GetNotify(), &weirv1.Notification{
		Event: event, Title: fmt.Sprintf("Deployment %s: version %d of %s %s", d.Name, v.GetVersion(), v.GetModel(), predicate), Cause: cause,
		Team: d.Team, Deployment: d.Name, Model: v.GetModel(), Version: v.GetVersion(), Outcome: outcome,
	})
}

// notifyDecision notifies of a rollout that is being promoted or rolled back. user is empty if the leader decided.
func (c change) notifyDecision(d *weirv1.Deployment, outcome, reason, user string) {
	predicate := "was " + strings.ReplaceAll(outcome, "_", " ")
	if user != "" {
		reason = "decided by " + user + reasonSuffix(reason)
	}
	c.notifyDeployment(d, d.Trial.Version, notify.Rollout, outcome, predicate, reason)
}

// alertInterval is the minimum time between two notifications of the drift of one version, or of different verdicts of
// one A/B test. Both can come and go with every request.
const alertInterval = 24 * time.Hour

// IsNewAlert reports whether an alert about a deployment would be sent now. The leader proposes only those (NT5).
func IsNewAlert(d *weirv1.Deployment, alert *weirv1.DeploymentCondition, now time.Time) bool {
	_, isVerdict := verdicts[traffic.Outcome(alert.GetOutcome())]
	isCurrent := alert.GetEvent() == notify.Drift && d.Version != 0 && alert.Subject == d.Digest ||
		alert.GetEvent() == notify.Rollout && isVerdict && d.Trial != nil && alert.Subject == d.Trial.Id
	repeats := func(last *weirv1.DeploymentCondition) bool {
		return last.Event == alert.Event && last.Subject == alert.Subject &&
			(now.Sub(last.Time.AsTime()) < alertInterval || isVerdict && last.Outcome == alert.Outcome)
	}
	return isCurrent && len(notify.Matches(d.Settings.GetNotify(), alert.Event)) > 0 && !slices.ContainsFunc(d.Settings.Alerts, repeats)
}

// raiseAlert notifies of drift or of a verdict, unless it is a repetition.
func (c change) raiseAlert(alert *weirv1.DeploymentCondition) error {
	d := c.deployment(alert.GetDeployment())
	if d == nil || !IsNewAlert(d, alert, c.now) {
		return fmt.Errorf("%w: alert about deployment %q", ErrStale, alert.GetDeployment())
	}
	d.Settings.Alerts = append(
		slices.DeleteFunc(d.Settings.Alerts, func(last *weirv1.DeploymentCondition) bool { return last.Event == alert.Event }),
		&weirv1.DeploymentCondition{Event: alert.Event, Subject: alert.Subject, Outcome: alert.Outcome, Time: c.timestamp()},
	)
	if alert.Event == notify.Drift {
		c.notifyDeployment(d, CurrentVersion(d), notify.Drift, "", "shows drift", alert.Cause)
		return nil
	}
	verdict := verdicts[traffic.Outcome(alert.Outcome)]
	c.notifyDeployment(d, d.Trial.Version, notify.Rollout, verdict.outcome, verdict.predicate, alert.Cause)
	return nil
}

// DriftAlerts returns, for each deployment that would notify of drift now, the alert without its cause.
func (m *Machine) DriftAlerts(now time.Time) (alerts []*weirv1.DeploymentCondition) {
	for _, d := range m.state.Deployments {
		if len(d.Settings.GetNotify()) == 0 {
			continue
		}
		if alert := (&weirv1.DeploymentCondition{Deployment: d.Name, Event: notify.Drift, Subject: d.Digest}); IsNewAlert(d, alert, now) {
			alerts = append(alerts, alert)
		}
	}
	return alerts
}
