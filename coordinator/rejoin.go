package coordinator

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
)

// readmit lists a node again whose membership a restore has lost, and reports whether it did. After an error the node
// should retry: it must not conclude that it was removed.
func (c *Coordinator) readmit(node pki.Identity) (bool, error) {
	t, eligible := c.currentTerm(), false
	c.store.view(func(m *state.Machine) { eligible = m.MayRejoin(node.Name, node.Issued, time.Now()) })
	if t == nil || !eligible {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(t.ctx, rpcTimeout)
	defer cancel()
	member := &weirv1.JoinedMachine{Role: state.RoleNode, Name: node.Name, Key: string(node.Key), JoinedAt: timestamppb.New(node.Issued)}
	result, err := c.propose(ctx, &weirv1.Entry{Command: &weirv1.Entry_RejoinNode{RejoinNode: member}})
	if err != nil {
		return false, c.notLeader()
	}
	if result.Err == nil {
		c.logger.Info("node readmitted after a restore", "node", node.Name)
	}
	return result.Err == nil, nil
}
