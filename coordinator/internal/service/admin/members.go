package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// describeMembers returns the coordinators with their roles in Raft's configuration, their lag and their alarms.
func (c *call) describeMembers(ctx context.Context) (members []*weirv1.Coordinator, err error) {
	if err := c.Read(ctx, func(m *state.Machine) { members = m.Coordinators() }); err != nil {
		return nil, err
	}
	c.leadership.Describe(members)
	problems := make(map[string][]string)
	for _, a := range c.Alarms().All {
		problems[a.Coordinator] = append(problems[a.Coordinator], a.Text)
	}
	for _, member := range members {
		member.Problem = strings.Join(problems[member.Id], ". ")
	}
	return members, nil
}

// removePredecessor removes the member at whose Raft address a new coordinator joins, as a machine does that has lost its
// data directory. It removes only a member that does not respond, which cannot cost the quorum. The new coordinator starts
// Raft after its admission, so it does not respond in that member's place (K10).
func (c *call) removePredecessor(ctx context.Context, newcomer *weirv1.Coordinator) error {
	members := c.store.Coordinators()
	i := slices.IndexFunc(members, func(m *weirv1.Coordinator) bool {
		return m.RaftAddress == newcomer.RaftAddress && c.node.HasServer(m.Id)
	})
	if i < 0 {
		return nil
	}
	id := members[i].Id
	if !c.leadership.Unreachable()[id] { // The error is retryable, because a new leader may not have noticed the failure yet.
		message := fmt.Sprintf("address %s: coordinator %s still responds there; use another address, or run 'weir coordinator remove %[2]s'",
			newcomer.RaftAddress, id)
		return consensus.Redirect(message, c.Config().Address)
	}
	c.Logger().Warn("replacing an unreachable coordinator with a new one at its address", "member", id, "replacement", newcomer.Id)
	return c.removeMember(ctx, id, "")
}

// removeMember removes a member from the state, and waits until it has left Raft's configuration.
func (c *call) removeMember(ctx context.Context, id, requestID string) error {
	entry := &weirv1.Entry{RequestId: requestID, Command: &weirv1.Entry_RemoveCoordinator{RemoveCoordinator: id}}
	if err := c.Commit(ctx, entry); err != nil {
		return err
	}
	for c.node.HasServer(id) && ctx.Err() == nil {
		wait.Until(ctx, nil, time.Now().Add(consensus.RetryInterval))
	}
	return context.Cause(ctx)
}
