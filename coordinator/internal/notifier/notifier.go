// Package notifier delivers the notifications in the replicated state to their webhooks. It runs on the leader.
//
// Each destination has at most one request in flight, in a separate goroutine, so a slow receiver delays only itself.
// The result is committed before the next request. A leader that fails in between leaves the notification pending, and
// its successor sends it again with the same id (NT1). The retry policy is in the state, so it outlasts a term.
package notifier

import (
	"context"
	"errors"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/outbox"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow/notify"
)

// Explainer returns the root cause of the failure that a run had at a given time, from its logs, or "".
type Explainer func(ctx context.Context, t *leader.Term, runID string, endedAt time.Time) string

// explainTimeout bounds the delay that an unavailable blob store adds to the notification of a failure.
const explainTimeout = 5 * time.Second

// Notifier sends the pending notifications of one term.
type Notifier struct {
	term    *leader.Term
	explain Explainer
}

// New returns the notifier for a term.
func New(t *leader.Term, explain Explainer) *Notifier { return &Notifier{term: t, explain: explain} }

// Run delivers notifications until ctx is canceled.
func (n *Notifier) Run(ctx context.Context) {
	var senders sync.WaitGroup
	defer senders.Wait()
	busy := make(map[string]bool)
	finished := make(chan string)
	for {
		var due []outbox.Delivery
		var next time.Time
		changed := n.term.Watch(fsm.TopicOutboxes, func(m *state.Machine) { due, next = m.Outboxes().DueDeliveries(time.Now(), busy) })
		for _, d := range due {
			busy[d.Destination.Name] = true
			senders.Go(func() {
				n.deliver(ctx, d)
				select {
				case finished <- d.Destination.Name:
				case <-ctx.Done():
				}
			})
		}
		var backoffEnded <-chan time.Time
		if !next.IsZero() {
			backoffEnded = time.After(time.Until(next))
		}
		select {
		case name := <-finished:
			delete(busy, name)
		case <-changed:
		case <-backoffEnded:
		case <-ctx.Done():
			return
		}
	}
}

// deliver makes one attempt and commits its result.
func (n *Notifier) deliver(ctx context.Context, d outbox.Delivery) {
	n.addRootCause(ctx, d.Notification)
	attempt := Send(ctx, n.term, d.Destination, d.Notification)
	if ctx.Err() != nil {
		return // The receiver is not at fault.
	}
	if attempt.Error != "" {
		n.term.Logger().Warn("cannot deliver a notification", "destination", attempt.Destination,
			"id", attempt.Id, "attempt", attempt.Attempt, "error", attempt.Error)
	}
	// Only the commit is repeated, so a log that cannot be written does not flood the receiver with duplicates.
	for {
		err := Commit(ctx, n.term, "", &weirv1.NotifyChange{Change: &weirv1.NotifyChange_Attempt{Attempt: attempt}})
		if err == nil || errors.Is(err, rules.ErrStale) || !wait.Sleep(ctx, consensus.RetryInterval) {
			return
		}
	}
}

// addRootCause improves the cause of a failure. The state knows only how the process exited; its error is in the log.
func (n *Notifier) addRootCause(ctx context.Context, notification *weirv1.Notification) {
	if notification.Event != notify.Failure {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	if cause := n.explain(ctx, n.term.ForTeam(notification.Team), notification.RunId, notification.Time.AsTime()); cause != "" {
		notification.Cause = cause
	}
}

// Commit commits a change of destinations or notifications.
func Commit(ctx context.Context, t *leader.Term, requestID string, change *weirv1.NotifyChange) error {
	return t.Commit(ctx, &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_Notify{Notify: change}})
}

// Alert commits an alert about a deployment. If that fails, the caller observes the condition again.
func Alert(ctx context.Context, t *leader.Term, alert *weirv1.DeploymentCondition) {
	alert.Cause = notify.Excerpt(alert.Cause)
	if err := Commit(ctx, t, "", &weirv1.NotifyChange{Change: &weirv1.NotifyChange_Alert{Alert: alert}}); err != nil {
		t.Logger().Debug("deployment alert rejected", "deployment", alert.Deployment, "error", err)
	}
}
