package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
)

// isolateRehearsal keeps a restored state from acting in place of its original, which is still running (LA11). Users
// release what they want to test with the usual commands. unfinished lists the ids of the runs that have not ended.
func (c change) isolateRehearsal(unfinished []string) error {
	for _, s := range c.state.Schedules {
		s.Paused = true
		c.clearFirings(s)
	}
	// The first cancellation of a run leaves its failure handlers to run, and the second ends them too.
	for _, id := range slices.Concat(unfinished, unfinished) {
		if err := c.cancel(id); err != nil {
			return err
		}
	}
	if err := c.forgetNodes(); err != nil {
		return err
	}
	if known := c.state.GetAccess(); known != nil {
		known.Members = slices.DeleteFunc(known.Members, func(m *weirv1.JoinedMachine) bool { return m.Role == access.RoleNode })
		known.JoinTokens = nil
		known.Tokens = nil
		for _, secret := range known.Secrets { // These include the URLs of webhooks.
			secret.Sealed = nil
			secret.Lost = true
		}
	}
	c.state.RejoinWindow = nil
	for _, box := range c.state.Outboxes.GetOutboxes() {
		box.Pending = nil
	}
	return nil
}

// forgetNodes removes all nodes with their tasks, so that the state has no address of the original's processes.
func (c change) forgetNodes() error {
	for _, node := range c.state.Nodes {
		exit := &weirv1.Exit{Message: "belongs to the original cluster", WithNode: true}
		if err := c.loseTasksOn(node.Name, exit); err != nil {
			return err
		}
	}
	c.state.Nodes = nil
	return nil
}
