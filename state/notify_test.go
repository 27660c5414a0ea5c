package state_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/notify"
)

func notifyEntry(change *weirv1.NotifyChange) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_Notify{Notify: change}}
}

func putDestination(name string, teams ...string) *weirv1.Entry {
	d := &weirv1.Destination{Name: name, Restricted: len(teams) > 0, Teams: teams, Origin: "http://receiver"}
	return notifyEntry(&weirv1.NotifyChange{Change: &weirv1.NotifyChange_Put{Put: &weirv1.SealedDestination{Destination: d, Sealed: []byte("x")}}})
}

func removeDestination(name string, force bool) *weirv1.Entry {
	return notifyEntry(&weirv1.NotifyChange{Change: &weirv1.NotifyChange_Remove{Remove: &weirv1.RemoveDestinationRequest{Name: name, Force: force}}})
}

func onFailure(destinations ...string) (subscriptions []*weirv1.Subscription) {
	for _, name := range destinations {
		subscriptions = append(subscriptions, &weirv1.Subscription{To: name, Events: []string{notify.Failure}})
	}
	return subscriptions
}

// failRun submits a run that fails at once.
func (l *log) failRun(t *testing.T, team string, destinations ...string) {
	t.Helper()
	entry := forTeam(team, submit(fmt.Sprint("R", l.index)))
	run := entry.GetSubmit()
	run.Workflow, run.StartError, run.LogFormat, run.Notify = "w", "no data", state.Format, onFailure(destinations...)
	l.mustApply(t, entry)
}

// attempt returns the entry for the next delivery, ignoring the backoff. result has its outcome.
func (l *log) attempt(t *testing.T, result *weirv1.NotificationAttempt) *weirv1.Entry {
	t.Helper()
	due, _ := l.Outboxes().DueDeliveries(l.now.Add(time.Hour), nil)
	if len(due) == 0 {
		t.Fatal("nothing is pending")
	}
	d, n := due[0].Destination, due[0].Notification
	result.Destination, result.Id, result.Attempt, result.ChangedAt = d.Name, n.Id, n.Attempts+1, d.ChangedAt
	return notifyEntry(&weirv1.NotifyChange{Change: &weirv1.NotifyChange_Attempt{Attempt: result}})
}

// wantNotifications checks all notifications, oldest first. describe selects what is compared.
func wantNotifications(t *testing.T, m *state.Machine, describe func(*weirv1.Notification) string, want ...string) {
	t.Helper()
	all, _ := m.Outboxes().Notifications("", "", 1000)
	var got []string
	for _, n := range slices.Backward(all) {
		got = append(got, describe(n))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("notifications %q, want %q", got, want)
	}
}

func deliveryState(n *weirv1.Notification) string { return fmt.Sprint(n.Run, " ", n.State) }

func TestFailingNotificationBacksOffYieldsAndExpires(t *testing.T) {
	l := newLog()
	l.mustApply(t, putDestination("pager"))
	for range 3 {
		l.failRun(t, "", "pager")
	}
	first := l.attempt(t, &weirv1.NotificationAttempt{Error: "HTTP 503", RetryAfterMs: 60_000})
	l.mustApply(t, first)
	snapshot, _ := l.Snapshot()
	restored := state.New()
	if err := restored.Restore(bytes.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	if due, next := restored.Outboxes().DueDeliveries(l.now, nil); len(due) > 0 || !next.Equal(l.now.Add(time.Minute)) {
		t.Fatalf("after Retry-After and a snapshot, %v is due, and the next at %v", due, next)
	}
	if err := l.apply(first).Err; !errors.Is(err, rules.ErrStale) {
		t.Errorf("a repeated result: %v", err)
	}
	for range 4 {
		l.mustApply(t, l.attempt(t, &weirv1.NotificationAttempt{Error: "HTTP 500"}))
	}
	l.mustApply(t, l.attempt(t, new(weirv1.NotificationAttempt)))
	l.mustApply(t, l.attempt(t, &weirv1.NotificationAttempt{Error: "HTTP 400", Rejected: true}))
	wantNotifications(t, l.Machine, deliveryState, "1 pending", "2 delivered", "3 failed")
	l.now = l.now.Add(notify.Lifetime)
	l.mustApply(t, l.attempt(t, &weirv1.NotificationAttempt{Error: "HTTP 500"}))
	wantNotifications(t, l.Machine, deliveryState, "1 failed", "2 delivered", "3 failed")
}

func TestReplacedDestinationKeepsItsOutbox(t *testing.T) {
	l := newLog()
	l.mustApply(t, putDestination("pager"))
	l.failRun(t, "", "pager")
	l.mustApply(t, l.attempt(t, &weirv1.NotificationAttempt{Error: "HTTP 404", RetryAfterMs: 60_000}))
	inFlight := l.attempt(t, &weirv1.NotificationAttempt{Error: "HTTP 400", Rejected: true})
	l.mustApply(t, putDestination("pager"))
	l.apply(inFlight)
	if due, _ := l.Outboxes().DueDeliveries(l.now, nil); len(due) != 1 {
		t.Fatalf("due at the new URL: %v", due)
	}
	if err := l.apply(removeDestination("pager", false)).Err; err == nil || !strings.Contains(err.Error(), "1 notification is pending") {
		t.Errorf("removal without force: %v", err)
	}
	l.mustApply(t, removeDestination("pager", true))
	l.failRun(t, "", "pager")
	wantNotifications(t, l.Machine, deliveryState, "1 dropped", "2 dropped")
	if len(l.Directory().Secrets("")) > 0 || l.Outboxes().NumUnroutable() != 2 {
		t.Errorf("secrets %v, %d unroutable", l.Directory().Secrets(""), l.Outboxes().NumUnroutable())
	}
}

func TestFullOutboxDisplacesOnlyItself(t *testing.T) {
	l := newLog()
	var down []string
	for i := range 11 {
		down = append(down, fmt.Sprint("down-", i))
		l.mustApply(t, putDestination(down[i]))
	}
	l.mustApply(t, putDestination("quiet"))
	l.failRun(t, "", "quiet")
	for range 1002 {
		l.failRun(t, "", down...)
	}
	var pending, dropped uint64
	for _, d := range l.Outboxes().Destinations() {
		pending, dropped = pending+uint64(d.Pending), dropped+d.Dropped
		if d.Name == "quiet" && d.Pending != 1 {
			t.Errorf("the quiet destination: %v", d)
		}
	}
	if pending != 10_000 || pending+dropped != 1+11*1002 {
		t.Errorf("%d pending and %d dropped", pending, dropped)
	}
}

func TestTeamsSeeOnlyTheirDestinationsAndNotifications(t *testing.T) {
	l := visionTeam(t, state.Format)
	l.mustApply(t, putDestination("shared"))
	l.mustApply(t, putDestination("private", "vision"))
	l.failRun(t, "vision", "shared")
	l.failRun(t, "vision", "private")
	l.failRun(t, "", "private")
	other := l.For(rbac.Teams{rbac.DefaultTeam})
	wantNotifications(t, other, deliveryState, "3 dropped")
	if got := other.Outboxes().Destinations(); len(got) != 1 || got[0].Name != "shared" || got[0].Pending > 0 || got[0].Origin != "" {
		t.Errorf("another team sees %v", got)
	}
	if got := other.Outboxes().Statuses(); len(got) != 1 || got[0].Lost.GetRun() != 3 {
		t.Errorf("another team's health: %v", got)
	}
	if len(l.Directory().Secrets(rbac.Cluster)) > 0 {
		t.Error("URLs are listed as secrets")
	}
	l.mustApply(t, memberRemoved("vision", ""))
	l.mustApply(t, teamChanged("vision", "", 0))
	if l.Outboxes().CheckDestination("vision", "private") == nil || l.Outboxes().CheckDestination("", "private") == nil {
		t.Error("a destination is usable after its only team was removed")
	}
}

func TestSuspendedScheduleNotifiesOnce(t *testing.T) {
	l := visionTeam(t, state.Format)
	l.mustApply(t, putDestination("pager"))
	entry := ownedSchedule("lea", needsRole(rbac.Submitter))
	entry.GetPutSchedule().Notify = onFailure("pager")
	l.mustApply(t, entry)
	l.mustApply(t, userRemoved("lea"))
	l.mustApply(t, teamChanged("speech", "", 0))
	wantNotifications(t, l.Machine, func(n *weirv1.Notification) string { return n.Event + ": " + n.Cause },
		"start_failure: its owner lea was removed from the cluster; take it over with 'weir schedule take-over nightly'")
}

func TestDeploymentAlertsAreNotRepeated(t *testing.T) {
	l := priceCluster(t)
	l.mustApply(t, putDestination("pager"))
	l.mustApply(t, deployEntry("", deployVersion(2, `,"test":{"share":0.5},"notify":[{"to":"pager"}]`)))
	l.serve(t, 2)
	alert := func(event, subject, outcome string) {
		condition := &weirv1.DeploymentCondition{Deployment: "price", Event: event, Subject: subject, Outcome: outcome}
		l.apply(notifyEntry(&weirv1.NotifyChange{Change: &weirv1.NotifyChange_Alert{Alert: condition}}))
	}
	trial := l.want(t, "1 and 50 % of 2").Trial.Id
	for range 2 {
		alert(notify.Rollout, trial, "not yet")
		alert(notify.Rollout, trial, "better")
		alert(notify.Drift, "d1", "")
		alert(notify.Drift, "d1", "")
		alert(notify.Drift, "d3", "")
		l.now = l.now.Add(24 * time.Hour)
	}
	l.mustApply(t, deploymentAction(promote, nil))
	l.serve(t, 2)
	l.mustApply(t, deployEntry("d2", deployVersion(3, `,"traffic":0.1,"keep":["notify"]`)))
	l.serve(t, 3)
	l.mustApply(t, deploymentAction(rollback, nil))
	wantNotifications(t, l.Machine, func(n *weirv1.Notification) string { return strings.TrimPrefix(n.Title, "Deployment price: version ") },
		"2 of price won its A/B test", "1 of price shows drift", "1 of price shows drift", "2 of price was promoted", "3 of price was rolled back")
}

func TestDestinationsNeedFormat6(t *testing.T) {
	l := newLog()
	l.format = 5
	if err := l.apply(putDestination("pager")).Err; !errors.Is(err, rules.ErrInvalid) {
		t.Errorf("under format 5: %v", err)
	}
}

// A removed schedule leaves its runs behind, and another team can take its name.
func TestRunDoesNotNotifyThroughTheScheduleOfAnotherTeam(t *testing.T) {
	l := newLog()
	l.mustApply(t, putDestination("pager"))
	start := &weirv1.Start{Cron: "0 0 * * *"}
	l.mustApply(t, putSchedule("nightly", "queue", start))
	l.mustApply(t, changeSchedule("nightly", weirv1.ScheduleAction_SCHEDULE_ACTION_TRIGGER))
	entry := submit("late", commandStep("x"))
	run := entry.GetSubmit()
	run.Schedule, run.Firing, run.DeadlineMs = "nightly", 1, 1000
	l.mustApply(t, entry)
	l.mustApply(t, changeSchedule("nightly", weirv1.ScheduleAction_SCHEDULE_ACTION_REMOVE))
	l.mustApply(t, accessChanged(&weirv1.AccessChange{Change: &weirv1.AccessChange_Team{Team: &weirv1.ChangeTeamRequest{Team: "vision"}}}))
	other := forTeam("vision", putSchedule("nightly", "queue", start))
	other.GetPutSchedule().Notify = onFailure("pager")
	l.mustApply(t, other)
	l.now = l.now.Add(time.Hour)
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: "late"}})
	if !l.run(t, "late").DeadlineMissed {
		t.Fatal("the run has not missed its deadline")
	}
	wantNotifications(t, l.Machine, deliveryState)
}

func TestTitleHasTheLogicalTime(t *testing.T) {
	l := newLog()
	l.mustApply(t, putDestination("oncall"))
	entry := submit("R")
	run := entry.GetSubmit()
	run.Workflow, run.StartError, run.LogFormat, run.Notify = "w", "no data", state.Format, onFailure("oncall")
	run.LogicalTime = &weirv1.LogicalTime{Time: "2026-03-02T00:30:00+01:00", IntervalStart: "2026-03-01T00:30:00+01:00", IntervalEnd: "2026-03-02T00:30:00+01:00"}
	l.mustApply(t, entry)
	wantNotifications(t, l.Machine, (*weirv1.Notification).GetTitle, "Run 1 of w for 2026-03-02 00:30 could not start")
}
