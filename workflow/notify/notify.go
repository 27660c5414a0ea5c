// Package notify defines notifications: their events, the retry policy, and the requests that carry them to a webhook.
// It is pure. Package state holds the outbox, and package coordinator/internal/notifier sends the requests.
//
// Start with Matches, which decides who is notified, and Endpoint.Request.
package notify

import (
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

// The events. Their names are part of the YAML format, the replicated state and the JSON payload.
const (
	Failure      = "failure"
	Success      = "success"
	Deadline     = "deadline"
	StartFailure = "start_failure"
	Approval     = "approval"
	LossSpike    = "loss_spike"
	Drift        = "drift"
	Rollout      = "rollout"
	// Test is sent only on an admin's request.
	Test = "test"
)

// WorkflowEvents and DeploymentEvents are the events that a workflow and a deployment can subscribe to. A subscription
// that lists no events gets DefaultWorkflowEvents in a workflow, and all DeploymentEvents in a deployment.
var (
	WorkflowEvents        = []string{Failure, Success, Deadline, StartFailure, Approval, LossSpike}
	DefaultWorkflowEvents = []string{Failure, Approval}
	DeploymentEvents      = []string{Drift, Rollout}
)

// The values of Notification.state.
const (
	Pending   = "pending"
	Delivered = "delivered"
	Failed    = "failed"
	Dropped   = "dropped"
)

// States lists the values of Notification.state.
var States = []string{Pending, Delivered, Failed, Dropped}

// NamePattern matches the name of a destination, and NameForm describes it.
const (
	NamePattern = `^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`
	NameForm    = "a destination name of lowercase letters, digits and '-', not a URL (see 'weir notify ls')"
)

// Matches returns the distinct destinations that subscribe to an event. A missed deadline, a schedule that cannot
// start and a loss spike are failures too, so that subscribing to failure alone misses nothing.
func Matches(subscriptions []*weirv1.Subscription, event string) (destinations []string) {
	isFailure := event == Deadline || event == StartFailure || event == LossSpike
	for _, s := range subscriptions {
		matches := slices.Contains(s.GetEvents(), event) || (isFailure && slices.Contains(s.GetEvents(), Failure))
		if matches && !slices.Contains(destinations, s.To) {
			destinations = append(destinations, s.To)
		}
	}
	return destinations
}

// Describe formats subscriptions, such as "oncall (drift, rollout)". It returns "none" for an empty list.
func Describe(subscriptions []*weirv1.Subscription) string {
	if len(subscriptions) == 0 {
		return "none"
	}
	parts := make([]string, len(subscriptions))
	for i, s := range subscriptions {
		parts[i] = s.GetTo() + " (" + strings.Join(s.GetEvents(), ", ") + ")"
	}
	return strings.Join(parts, ", ")
}

// The retry policy. The replicated state applies it, so a change needs a new rule there.
const (
	// Lifetime is how long a notification is retried. It covers a receiver that is down for a weekend.
	Lifetime = 72 * time.Hour

	firstBackoff  = time.Second
	maxBackoff    = 5 * time.Minute
	maxRetryAfter = time.Hour
	// attemptsPerTurn is how often a notification is attempted before later ones get their turn.
	attemptsPerTurn = 5
)

// Backoff returns the delay after a number of consecutive failures at one destination. retryAfterMS is the delay that
// the receiver requested. There is no jitter, because a destination has only one sender.
func Backoff(failures uint32, retryAfterMS uint64) time.Duration {
	exponential := backoff.Exponential{Initial: firstBackoff, Max: maxBackoff}.Delay(int(failures))
	requested := time.Duration(min(retryAfterMS, uint64(maxRetryAfter.Milliseconds()))) * time.Millisecond
	return max(exponential, requested)
}

// Next returns the notification to send next, or nil. It normally picks the oldest. A notification that keeps failing
// yields to later ones, so that a message that the receiver cannot process does not block the destination.
func Next(pending []*weirv1.Notification) (next *weirv1.Notification) {
	for _, n := range pending {
		if next == nil || n.Attempts/attemptsPerTurn < next.Attempts/attemptsPerTurn {
			next = n
		}
	}
	return next
}
