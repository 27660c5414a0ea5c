// Package outbox is the part of the replicated state that holds webhook destinations and their notifications. Outboxes
// reads it, and a Change applies one entry to it.
//
// Each destination has an outbox. The entry that causes an event also appends its notifications, and they stay pending
// until an entry reports the result of their delivery (NT1). All lists are bounded, and nothing waits for them (NT2).
package outbox

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/notify"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Outboxes reads the destinations and their notifications. It shares memory with the state.
type Outboxes struct {
	state *weirv1.ClusterState
	teams rbac.Teams
}

// Of returns the outboxes of a state, as the given teams see them.
func Of(state *weirv1.ClusterState, teams rbac.Teams) Outboxes { return Outboxes{state, teams} }

// Change applies one entry to the outboxes.
type Change struct {
	Outboxes
	rules.Entry
	// Access holds the teams and the secret URLs of destinations.
	Access access.Change
	// Changed is set if the leader's senders must look at the outboxes again.
	Changed *bool
}

const (
	// maxPending limits the pending notifications of one destination, and maxTotalPending limits them across the cluster.
	// When a limit is exceeded, the oldest notification in the fullest outbox is dropped, so a destination that is down
	// cannot displace the notifications of others.
	maxPending      = 1000
	maxTotalPending = 10_000
	// maxRecent limits each list of notifications that are no longer pending.
	maxRecent = 20
)

func (box Outboxes) all() []*weirv1.Outbox { return box.state.Outboxes.GetOutboxes() }

func (box Outboxes) indexOf(name string) (int, bool) {
	return slices.BinarySearchFunc(box.all(), name, func(o *weirv1.Outbox, name string) int { return cmp.Compare(o.Destination.Name, name) })
}

func (box Outboxes) find(name string) *weirv1.Outbox {
	if i, found := box.indexOf(name); found {
		return box.all()[i]
	}
	return nil
}

// edit returns the outboxes for modification, and wakes the leader's senders.
func (c Change) edit() *weirv1.Outboxes {
	if c.state.Outboxes == nil {
		c.state.Outboxes = new(weirv1.Outboxes)
	}
	*c.Changed = true
	return c.state.Outboxes
}

// RunNotification returns a notification about a run. predicate completes the title.
func RunNotification(run *weirv1.Run, event, predicate, cause string) *weirv1.Notification {
	if t := run.LogicalTime; t.GetIntervalStart() != t.GetIntervalEnd() { // The interval distinguishes the runs of a backfill.
		predicate = timetable.Instant(t).Format("for 2006-01-02 15:04 ") + predicate
	}
	return &weirv1.Notification{
		Event: event, Title: fmt.Sprintf("Run %d of %s %s", run.Number, run.Workflow, predicate), Cause: cause,
		Team: run.Team, Workflow: run.Workflow, Run: run.Number, RunId: run.Id, Schedule: run.Schedule, ScheduledAt: run.FiredAt,
	}
}

// Enqueue adds a copy of event to the outbox of each destination that subscribes to it.
func (c Change) Enqueue(subscriptions []*weirv1.Subscription, event *weirv1.Notification) {
	if !c.Has(rules.Notify) {
		return
	}
	for _, name := range notify.Matches(subscriptions, event.Event) {
		all := c.edit()
		all.Created++
		n := proto.CloneOf(event)
		n.Destination, n.Time, n.Team, n.Cause, n.State = name, c.Timestamp(), access.TeamName(n.Team), notify.Excerpt(n.Cause), notify.Pending
		// Including the time keeps ids distinct across clusters, and across a restore of the same cluster.
		sum := sha256.Sum256(fmt.Appendf(nil, "%d/%d/%d", c.state.Incarnation, all.Created, c.Now.UnixNano()))
		n.Id = fmt.Sprintf("msg_%x", sum[:16])
		o := c.find(name)
		if o == nil || !admits(o.Destination, n.Team) {
			c.dropUnroutable(n)
			continue
		}
		o.Pending = append(o.Pending, n)
		c.limitPending()
	}
}

// limitPending drops a notification if the one that was just added exceeds a limit.
func (c Change) limitPending() {
	total, fullest := 0, c.all()[0]
	for _, o := range c.all() {
		total += len(o.Pending)
		if len(o.Pending) > len(fullest.Pending) {
			fullest = o
		}
	}
	if total > maxTotalPending || len(fullest.Pending) > maxPending {
		c.endNotification(fullest, 0, notify.Dropped, "the outbox was full")
	}
}

// dropUnroutable records a notification whose destination does not exist for its team.
func (c Change) dropUnroutable(n *weirv1.Notification) {
	all := c.edit()
	n.State, n.Error, n.EndedAt = notify.Dropped, "the destination was removed, or the team may no longer use it", c.Timestamp()
	all.Unroutable = rules.KeepLast(append(all.Unroutable, n), maxRecent)
	all.TotalUnroutable++
}

// endNotification moves the pending notification at index i to its final state.
func (c Change) endNotification(o *weirv1.Outbox, i int, state, problem string) {
	n, recent := o.Pending[i], &o.Undelivered
	o.Pending = slices.Delete(o.Pending, i, i+1)
	n.State, n.Error, n.EndedAt = state, problem, c.Timestamp()
	switch state {
	case notify.Delivered:
		o.Destination.Delivered++
		recent = &o.Delivered
	case notify.Failed:
		o.Destination.Failed++
	default:
		o.Destination.Dropped++
	}
	*recent = rules.KeepLast(append(*recent, n), maxRecent)
}

// RecordAttempt applies the result of a request, and sets the time of the destination's next one.
func (c Change) RecordAttempt(attempt *weirv1.NotificationAttempt) error {
	o := c.find(attempt.GetDestination())
	i := slices.IndexFunc(o.GetPending(), func(n *weirv1.Notification) bool { return n.Id == attempt.GetId() })
	isNext := i >= 0 && attempt.Attempt == o.Pending[i].Attempts+1
	// A failure at a URL that has since been replaced must not count against the new one.
	if !isNext || (attempt.Error != "" && !proto.Equal(attempt.ChangedAt, o.Destination.ChangedAt)) {
		return fmt.Errorf("%w: attempt %d of notification %q", rules.ErrStale, attempt.GetAttempt(), attempt.GetId())
	}
	c.edit()
	d, n := o.Destination, o.Pending[i]
	n.Attempts, n.Error = attempt.Attempt, notify.Excerpt(attempt.Error)
	if attempt.Error == "" {
		d.Failures, d.Error, d.RetryAt = 0, "", nil
		c.endNotification(o, i, notify.Delivered, "")
		return nil
	}
	d.Failures++
	d.Error, d.RetryAt = n.Error, timestamppb.New(c.Now.Add(notify.Backoff(d.Failures, attempt.RetryAfterMs)))
	if attempt.Rejected {
		c.endNotification(o, i, notify.Failed, n.Error)
	}
	for len(o.Pending) > 0 && c.Now.Sub(o.Pending[0].Time.AsTime()) >= notify.Lifetime {
		c.endNotification(o, 0, notify.Failed, "expired: "+d.Error)
	}
	return nil
}

// Delivery is the next request to one destination.
type Delivery struct {
	Destination  *weirv1.Destination
	Notification *weirv1.Notification
}

// DueDeliveries returns the next delivery of each destination that is neither busy nor backing off, and the time at which
// the next backoff ends, if any.
func (box Outboxes) DueDeliveries(now time.Time, busy map[string]bool) (due []Delivery, next time.Time) {
	for _, o := range box.all() {
		switch retryAt := o.Destination.RetryAt.AsTime(); {
		case len(o.Pending) == 0 || busy[o.Destination.Name]:
		case !retryAt.After(now), retryAt.Sub(now) > notify.Lifetime: // No backoff is that long, so the clock was ahead.
			due = append(due, Delivery{proto.CloneOf(o.Destination), proto.CloneOf(notify.Next(o.Pending))})
		case next.IsZero() || retryAt.Before(next):
			next = retryAt
		}
	}
	return due, next
}

// Notifications returns the newest visible notifications, at most limit, and the number of all that match. An empty
// destination or state matches all.
func (box Outboxes) Notifications(destination, state string, limit int) (newest []*weirv1.Notification, total int) {
	add := func(list []*weirv1.Notification) {
		for _, n := range slices.Backward(list) {
			if box.teams.Has(n.Team) && (destination == "" || n.Destination == destination) && (state == "" || n.State == state) {
				newest = append(newest, n)
			}
		}
	}
	add(box.state.Outboxes.GetUnroutable())
	for _, o := range box.all() {
		add(o.Pending)
		add(o.Undelivered)
		add(o.Delivered)
	}
	slices.SortStableFunc(newest, func(a, b *weirv1.Notification) int { return b.Time.AsTime().Compare(a.Time.AsTime()) })
	return rules.CloneAll(newest[:min(limit, len(newest))]), len(newest)
}

// Status summarizes the visible notifications of one destination, for metrics and health checks.
type Status struct {
	Destination string
	// Oldest is the oldest pending notification, and Lost the latest one that failed or was dropped. Either may be nil.
	Oldest, Lost *weirv1.Notification
}

// Statuses returns the destinations that have a pending or lost notification. A destination whose notifications
// were unroutable can appear twice.
func (box Outboxes) Statuses() (statuses []Status) {
	isVisible := func(n *weirv1.Notification) bool { return box.teams.Has(n.Team) }
	latest := func(list []*weirv1.Notification) *weirv1.Notification {
		for _, n := range slices.Backward(list) {
			if isVisible(n) {
				return proto.CloneOf(n)
			}
		}
		return nil
	}
	for _, o := range box.all() {
		status := Status{Destination: o.Destination.Name, Lost: latest(o.Undelivered)}
		if i := slices.IndexFunc(o.Pending, isVisible); i >= 0 {
			status.Oldest = proto.CloneOf(o.Pending[i])
		}
		if status.Oldest != nil || status.Lost != nil {
			statuses = append(statuses, status)
		}
	}
	if n := latest(box.state.Outboxes.GetUnroutable()); n != nil {
		statuses = append(statuses, Status{Destination: n.Destination, Lost: n})
	}
	return statuses
}

// NumUnroutable returns how many notifications were dropped because their team had no such destination.
func (box Outboxes) NumUnroutable() uint64 { return box.state.Outboxes.GetTotalUnroutable() }
