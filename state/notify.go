package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/outbox"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/notify"
)

// This file turns the events of runs, schedules and deployments into notifications. A title consists of validated names,
// numbers and times. Text that users or their programs wrote goes only into the cause (NT4).

// notifyOutcome is called when a run has changed its state. It sends a notification for a failure or a success. It sends
// none for a cancellation, because a user or the overlap policy requested it.
func (c change) notifyOutcome(run *weirv1.Run) {
	subscriptions := run.Notify
	if len(subscriptions) == 0 && (run.StartError != "" || run.DeadlineMissed) { // The workflow may not have been compiled.
		if s := c.schedule(run.Schedule); access.TeamName(s.GetTeam()) == access.TeamName(run.Team) { // Another team may have taken the name.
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
	case run.State == weirv1.RunState_RUN_STATE_SUCCEEDED && run.NotExact != "":
		n = outbox.RunNotification(run, notify.Success, "succeeded, but is not exact", run.NotExact)
	case run.State == weirv1.RunState_RUN_STATE_SUCCEEDED:
		n = outbox.RunNotification(run, notify.Success, "succeeded", "")
	case run.State != weirv1.RunState_RUN_STATE_FAILED:
		return
	case run.DeadlineMissed:
		n = outbox.RunNotification(run, notify.Deadline, "missed its deadline", cmp.Or(cause, run.StartError))
	case run.StartError != "":
		n = outbox.RunNotification(run, notify.StartFailure, "could not start", run.StartError)
	default:
		n = outbox.RunNotification(run, notify.Failure, "failed", cause)
	}
	n.Step = step
	c.editOutboxes().Enqueue(subscriptions, n)
}

// notifyApproval sends a notification that a step has started to wait for approval. A child run has no subscriptions and
// would wait unnoticed, so the subscriptions of its root run apply.
func (c change) notifyApproval(run *weirv1.Run, step *weirv1.Step) {
	n := outbox.RunNotification(run, notify.Approval, "awaits approval of step "+step.Name, step.Approval.GetMessage())
	n.Step = step.Name
	c.editOutboxes().Enqueue(c.RootRun(run).GetNotify(), n)
}

// notifyStartFailure sends a notification that a schedule cannot start a run. It is for failures that no run records.
// firing may be nil.
func (c change) notifyStartFailure(s *weirv1.Schedule, firing *weirv1.Firing, cause string) {
	c.editOutboxes().Enqueue(s.Notify, &weirv1.Notification{
		Event: notify.StartFailure, Title: "Schedule " + s.Name + " cannot start runs", Cause: cause,
		Team: s.Team, Workflow: s.Name, Schedule: s.Name, ScheduledAt: firing.GetTime(),
	})
}

// The outcomes of a rollout that has ended.
const (
	outcomePromoted   = "promoted"
	outcomeRolledBack = "rolled_back"
)

func (c change) notifyDeployment(d *weirv1.Deployment, v *weirv1.ServedVersion, event, outcome, predicate, cause string) {
	c.editOutboxes().Enqueue(d.Settings.GetNotify(), &weirv1.Notification{
		Event: event, Title: fmt.Sprintf("Deployment %s: version %d of %s %s", d.Name, v.GetVersion(), v.GetModel(), predicate), Cause: cause,
		Team: d.Team, Deployment: d.Name, Model: v.GetModel(), Version: v.GetVersion(), Outcome: outcome,
	})
}

// notifyDecision sends a notification that a rollout is being promoted or rolled back. user is empty if the leader
// decided.
func (c change) notifyDecision(d *weirv1.Deployment, outcome, reason, user string) {
	predicate := "was " + strings.ReplaceAll(outcome, "_", " ")
	if user != "" {
		reason = "decided by " + user + deploy.ReasonSuffix(reason)
	}
	c.notifyDeployment(d, d.Trial.Version, notify.Rollout, outcome, predicate, reason)
}

// raiseAlert sends a notification about drift or a verdict, unless the alert repeats an earlier one.
func (c change) raiseAlert(alert *weirv1.DeploymentCondition) error {
	d := c.deployment(alert.GetDeployment())
	if d == nil || !deploy.IsNewAlert(d, alert, c.now) {
		return fmt.Errorf("%w: alert about deployment %q", rules.ErrStale, alert.GetDeployment())
	}
	d.Settings.Alerts = append(
		slices.DeleteFunc(d.Settings.Alerts, func(last *weirv1.DeploymentCondition) bool { return last.Event == alert.Event }),
		&weirv1.DeploymentCondition{Event: alert.Event, Subject: alert.Subject, Outcome: alert.Outcome, Time: c.timestamp()},
	)
	if alert.Event == notify.Drift {
		c.notifyDeployment(d, deploy.CurrentVersion(d), notify.Drift, "", "shows drift", alert.Cause)
		return nil
	}
	verdict := deploy.Verdicts[traffic.Outcome(alert.Outcome)]
	c.notifyDeployment(d, d.Trial.Version, notify.Rollout, verdict.Outcome, verdict.Predicate, alert.Cause)
	return nil
}

// changeNotify applies an entry of rules.Notify.
func (c change) changeNotify(request *weirv1.NotifyChange) error {
	switch request := request.GetChange().(type) {
	case *weirv1.NotifyChange_Put:
		return c.editOutboxes().Put(request.Put.GetDestination(), request.Put.GetSealed())
	case *weirv1.NotifyChange_Remove:
		return c.editOutboxes().Remove(request.Remove)
	case *weirv1.NotifyChange_Attempt:
		return c.editOutboxes().RecordAttempt(request.Attempt)
	case *weirv1.NotifyChange_Alert:
		return c.raiseAlert(request.Alert)
	}
	return fmt.Errorf("%w: unknown change of notifications", rules.ErrInvalid)
}
