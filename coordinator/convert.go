package coordinator

import (
	"context"
	"errors"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// prepareState returns when the state has its members, is stored in state.OldestFormat or later, and has no connected node of an
// earlier edition, or when ctx is canceled. No loop or handler of a term needs to consider an older state (F5).
func (c *Coordinator) prepareState(ctx context.Context, l *leaderState) {
	defer c.oldMember.Store(nil)
	for ctx.Err() == nil {
		err := l.leadership.RecordMembers(ctx)
		if err == nil {
			err = l.leadership.Convert(ctx)
		}
		if err == nil {
			err = l.disconnectOldNodes(ctx)
		}
		if err == nil {
			return
		}
		pause := consensus.RetryInterval
		old, _ := errors.AsType[*control.OldReleaseError](err)
		previous := c.oldMember.Swap(old)
		switch {
		case old == nil:
			c.logger.Info("the state is not ready yet", "error", err)
		case previous == nil:
			c.logger.Error("the cluster serves no requests", "error", err)
		}
		if old != nil {
			pause = consensus.FormatInterval
		}
		wait.Until(ctx, nil, time.Now().Add(pause))
	}
}

// isOldNode reports whether a node's agent is from a release that this one does not admit.
func isOldNode(node *weirv1.Node) bool { return edition.Edition(node.Edition) < edition.Released }

// disconnectOldNodes marks the nodes of old releases as lost, without waiting for their leases. Until then they would get
// tasks, and lower the edition of new runs.
func (l *leaderState) disconnectOldNodes(ctx context.Context) error {
	var nodes []*weirv1.Node
	l.View(func(m *state.Machine) { nodes = m.Nodes() })
	for _, node := range nodes {
		if node.Connected && isOldNode(node) {
			if err := liveness.MarkNodeLost(ctx, l.Term, &weirv1.NodeLost{Name: node.Name, Reason: "its agent must be upgraded"}); err != nil {
				return err
			}
		}
	}
	return nil
}

// refuseOldNode returns the error for the agent of an old release. It logs the error once per term, because such an agent
// keeps retrying, and may not log it.
func (l *leaderState) refuseOldNode(name string) error {
	err := &control.OldReleaseError{Peer: "node " + name}
	if _, isLogged := l.refusedNodes.LoadOrStore(name, true); !isLogged {
		l.Logger().Error("node refused", "error", err)
	}
	return err
}
