package workflow

import (
	"encoding/json"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
	"github.com/weir-ml/weir/workflow/notify"
)

// Subscription holds the settings of one entry of "notify".
type Subscription = operator.Subscription

var notifySetting = operator.NotifySetting(
	"Webhooks to notify of the run's events, such as [{to: oncall}]. It has no effect if the workflow is used as an operator.",
	notify.WorkflowEvents,
	"Events to send: 'failure', 'success', 'approval' if a step awaits approval, 'deadline' if the run misses its deadline, "+
		"'start_failure' if the schedule cannot start a run, and 'loss_spike' if a stream's loss rises sharply. "+
		"'failure' includes the last three. Default: [failure, approval].",
)

// compileNotify compiles the top-level "notify" field from its checked value.
func (c *compiler) compileNotify(value any) []*weirv1.Subscription {
	if value == nil || c.path != "" {
		return nil
	}
	return operator.Subscriptions(c.checkDestinations(syntax.EncodeJSON(value), c.root.Get("notify")), notify.DefaultWorkflowEvents)
}

// checkDeployDestinations checks the "notify" setting of a deploy step. with is the node of its settings.
func (c *compiler) checkDeployDestinations(step *weirv1.Step, with *syntax.Node) {
	var config struct{ Notify json.RawMessage }
	if n := with.Get("notify"); n != nil && TraitsOf(step.Operator).Deploys && json.Unmarshal([]byte(step.Config), &config) == nil {
		c.checkDestinations(string(config.Notify), n)
	}
}

// checkDestinations decodes a checked "notify" setting, and reports the destinations that the team may not use. n gives
// the position for these reports.
func (c *compiler) checkDestinations(setting string, n *syntax.Node) (entries []Subscription) {
	if json.Unmarshal([]byte(setting), &entries) != nil || c.Destinations == nil {
		return entries // The checker has reported an invalid setting.
	}
	for i, entry := range entries {
		at := n.At
		if i < len(n.Items) {
			at = syntax.LocateSetting(n.Items[i], "to", at)
		}
		if err := c.Destinations(entry.To); err != nil && entry.To != "" {
			c.Report(at, "%v", err)
		}
	}
	return entries
}
