package operator

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/notify"
)

// maxSubscriptions limits the entries of a "notify" setting, and so the notifications of one event.
const maxSubscriptions = 10

// Subscription holds the settings of one entry of "notify".
type Subscription struct {
	To     string   `json:"to"`
	Events []string `json:"events,omitempty"`
}

// Subscriptions converts the entries of "notify". An entry without events gets defaults.
func Subscriptions(entries []Subscription, defaults []string) (subscriptions []*weirv1.Subscription) {
	for _, entry := range entries {
		if len(entry.Events) == 0 {
			entry.Events = defaults
		}
		subscriptions = append(subscriptions, &weirv1.Subscription{To: entry.To, Events: slices.Clone(entry.Events)})
	}
	return subscriptions
}

// Subscriptions returns where the deployment's events are sent.
func (c *DeployConfig) Subscriptions() []*weirv1.Subscription {
	return Subscriptions(c.Notify, notify.DeploymentEvents)
}

// NotifySetting returns a "notify" setting for the given events. The setting is marked Early, so that its destinations
// can be checked at submission.
func NotifySetting(doc string, events []string, eventsDoc string) Setting {
	entry := withHints(map[string]string{"on": "; write 'events'", "url": "; an admin stores the URL with 'weir notify add NAME', and 'to' names it"},
		Setting{Name: "to", Required: true, Type: Type{Kind: Text, Pattern: notify.NamePattern, Form: notify.NameForm}, Doc: "Name of a destination that an admin has created with 'weir notify add'."},
		Setting{Name: "events", Type: Type{Kind: List, Items: new(OneOf(events...)), AtLeast: 1, AtMost: len(events)}, Doc: eventsDoc},
	)
	return Setting{Name: "notify", Early: true, Doc: doc, Type: Type{Kind: List, Items: &entry, AtMost: maxSubscriptions}}
}

var deployNotifySetting = NotifySetting(
	"Webhooks to notify of the deployment's events, such as [{to: oncall}]. An empty list removes all. Default: unchanged.",
	notify.DeploymentEvents,
	"Events to send: 'drift' if the served records differ from the training data, "+
		"and 'rollout' if a candidate is promoted or rolled back, or an A/B test reaches a verdict. Default: both.",
)
