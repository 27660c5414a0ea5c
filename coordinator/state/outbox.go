package state

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/notify"
)

// Each destination has an outbox. The entry that causes an event also appends its notifications, and they stay pending
// until an entry reports the result of their delivery (NT1). All lists are bounded, and nothing waits for them (NT2).

const (
	// maxPending limits the pending notifications of one destination, and maxTotalPending those of the cluster. The
	// oldest of the fullest outbox is dropped, so a destination that is down cannot displace the others.
	maxPending      = 1000
	maxTotalPending = 10_000
	// maxRecent limits each list of notifications that are no longer pending.
	maxRecent = 20
)

func (m *Machine) outboxes() []*weirv1.Outbox { return m.state.Outboxes.GetOutboxes() }

func (m *Machine) outboxIndex(name string) (int, bool) {
	return slices.BinarySearchFunc(m.outboxes(), name, func(o *weirv1.Outbox, name string) int { return cmp.Compare(o.Destination.Name, name) })
}

func (m *Machine) outbox(name string) *weirv1.Outbox {
	if i, found := m.outboxIndex(name); found {
		return m.outboxes()[i]
	}
	return nil
}

// changeOutboxes returns the outboxes for modification, and wakes the leader's senders.
func (c change) changeOutboxes() *weirv1.Outboxes {
	if c.state.Outboxes == nil {
		c.state.Outboxes = new(weirv1.Outboxes)
	}
	c.lookup.outboxesChanged = true
	return c.state.Outboxes
}

// enqueue adds a copy of event to the outbox of each destination that subscribes to it.
func (c change) enqueue(subscriptions []*weirv1.Subscription, event *weirv1.Notification) {
	if !c.Has(RuleNotify) {
		return
	}
	for _, name := range notify.Matches(subscriptions, event.Event) {
		all := c.changeOutboxes()
		all.Created++
		n := proto.CloneOf(event)
		n.Destination, n.Time, n.Team, n.Cause, n.State = name, c.timestamp(), teamName(n.Team), notify.Excerpt(n.Cause), notify.Pending
		// The time keeps the ids of different clusters apart, and those of a cluster before and after a restore.
		sum := sha256.Sum256(fmt.Appendf(nil, "%d/%d/%d", c.state.Incarnation, all.Created, c.now.UnixNano()))
		n.Id = fmt.Sprintf("msg_%x", sum[:16])
		o := c.outbox(name)
		if o == nil || !admits(o.Destination, n.Team) {
			c.dropUnroutable(n)
			continue
		}
		o.Pending = append(o.Pending, n)
		c.limitPending()
	}
}

// limitPending drops a notification if the one that was just added exceeds a limit.
func (c change) limitPending() {
	total, fullest := 0, c.outboxes()[0]
	for _, o := range c.outboxes() {
		if total += len(o.Pending); len(o.Pending) > len(fullest.Pending) {
			fullest = o
		}
	}
	if total > maxTotalPending || len(fullest.Pending) > maxPending {
		c.endNotification(fullest, 0, notify.Dropped, "the outbox was full")
	}
}

// dropUnroutable records a notification whose destination does not exist for its team.
func (c change) dropUnroutable(n *weirv1.Notification) {
	all := c.changeOutboxes()
	n.State, n.Error, n.EndedAt = notify.Dropped, "the destination was removed, or the team may no longer use it", c.timestamp()
	all.Unroutable = keepLast(append(all.Unroutable, n), maxRecent)
	all.TotalUnroutable++
}

// endNotification moves the pending notification at index i to its final state.
func (c change) endNotification(o *weirv1.Outbox, i int, state, problem string) {
	n, recent := o.Pending[i], &o.Undelivered
	o.Pending = slices.Delete(o.Pending, i, i+1)
	n.State, n.Error, n.EndedAt = state, problem, c.timestamp()
	switch state {
	case notify.Delivered:
		o.Destination.Delivered++
		recent = &o.Delivered
	case notify.Failed:
		o.Destination.Failed++
	default:
		o.Destination.Dropped++
	}
	*recent = keepLast(append(*recent, n), maxRecent)
}

// recordAttempt applies the result of a request, and sets the time of the destination's next one.
func (c change) recordAttempt(attempt *weirv1.NotificationAttempt) error {
	o := c.outbox(attempt.GetDestination())
	i := slices.IndexFunc(o.GetPending(), func(n *weirv1.Notification) bool { return n.Id == attempt.GetId() })
	// A failure at a URL that has since been replaced must not count against the new one.
	if i < 0 || attempt.Attempt != o.Pending[i].Attempts+1 || attempt.Error != "" && !proto.Equal(attempt.ChangedAt, o.Destination.ChangedAt) {
		return fmt.Errorf("%w: attempt %d of notification %q", ErrStale, attempt.GetAttempt(), attempt.GetId())
	}
	c.changeOutboxes()
	d, n := o.Destination, o.Pending[i]
	n.Attempts, n.Error = attempt.Attempt, notify.Excerpt(attempt.Error)
	if attempt.Error == "" {
		d.Failures, d.Error, d.RetryAt = 0, "", nil
		c.endNotification(o, i, notify.Delivered, "")
		return nil
	}
	d.Failures++
	d.Error, d.RetryAt = n.Error, timestamppb.New(c.now.Add(notify.Backoff(d.Failures, attempt.RetryAfterMs)))
	if attempt.Rejected {
		c.endNotification(o, i, notify.Failed, n.Error)
	}
	for len(o.Pending) > 0 && c.now.Sub(o.Pending[0].Time.AsTime()) >= notify.Lifetime {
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
func (m *Machine) DueDeliveries(now time.Time, busy map[string]bool) (due []Delivery, next time.Time) {
	for _, o := range m.outboxes() {
		switch retryAt := o.Destination.RetryAt.AsTime(); {
		case len(o.Pending) == 0 || busy[o.Destination.Name]:
		case !retryAt.After(now):
			due = append(due, Delivery{proto.CloneOf(o.Destination), proto.CloneOf(notify.Next(o.Pending))})
		case next.IsZero() || retryAt.Before(next):
			next = retryAt
		}
	}
	return due, next
}

// Notifications returns the newest visible notifications, at most limit, and the number of all that match. An empty
// destination or state matches all.
func (m *Machine) Notifications(destination, state string, limit int) (newest []*weirv1.Notification, total int) {
	add := func(list []*weirv1.Notification) {
		for _, n := range slices.Backward(list) {
			if m.teams.Has(n.Team) && (destination == "" || n.Destination == destination) && (state == "" || n.State == state) {
				newest = append(newest, n)
			}
		}
	}
	add(m.state.Outboxes.GetUnroutable())
	for _, o := range m.outboxes() {
		add(o.Pending)
		add(o.Undelivered)
		add(o.Delivered)
	}
	slices.SortStableFunc(newest, func(a, b *weirv1.Notification) int { return b.Time.AsTime().Compare(a.Time.AsTime()) })
	return cloneAll(newest[:min(limit, len(newest))]), len(newest)
}

// OutboxStatus summarizes the visible notifications of one destination, for metrics and health checks.
type OutboxStatus struct {
	Destination string
	// Oldest is the oldest pending notification, and Lost the latest one that failed or was dropped. Either may be nil.
	Oldest, Lost *weirv1.Notification
}

// OutboxStatuses returns the destinations that have a pending or lost notification. A destination whose notifications
// were unroutable can appear twice.
func (m *Machine) OutboxStatuses() (statuses []OutboxStatus) {
	isVisible := func(n *weirv1.Notification) bool { return m.teams.Has(n.Team) }
	latest := func(list []*weirv1.Notification) *weirv1.Notification {
		for _, n := range slices.Backward(list) {
			if isVisible(n) {
				return proto.CloneOf(n)
			}
		}
		return nil
	}
	for _, o := range m.outboxes() {
		status := OutboxStatus{Destination: o.Destination.Name, Lost: latest(o.Undelivered)}
		if i := slices.IndexFunc(o.Pending, isVisible); i >= 0 {
			status.Oldest = proto.CloneOf(o.Pending[i])
		}
		if status.Oldest != nil || status.Lost != nil {
			statuses = append(statuses, status)
		}
	}
	if n := latest(m.state.Outboxes.GetUnroutable()); n != nil {
		statuses = append(statuses, OutboxStatus{Destination: n.Destination, Lost: n})
	}
	return statuses
}

// NumUnroutable returns how many notifications were dropped because their team had no such destination.
func (m *Machine) NumUnroutable() uint64 { return m.state.Outboxes.GetTotalUnroutable() }
