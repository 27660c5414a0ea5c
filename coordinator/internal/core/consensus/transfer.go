package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/internal/wait"
)

// In hashicorp/raft 1.7.3, a leadership transfer can block forever while it waits for replication to the successor
// (https://github.com/hashicorp/raft/issues/696). Whenever the node leads from then on, it sends heartbeats but rejects
// all entries and transfers. Only a restart clears that condition.

// ErrTransferStuck is the error with which a leader exits when a leadership transfer does not end.
var ErrTransferStuck = errors.New("a leadership transfer has not ended, and blocks all writes")

const (
	// A transfer is stuck if it outlasts this many probes; a regular one takes at most two election timeouts and one RPC.
	// Probes are counted instead of time, so that a suspended process does not exit when it resumes.
	transferProbes        = 20
	transferProbeInterval = time.Second
)

// awaitTransfer returns the result of a leadership transfer.
func (n *Node) awaitTransfer(transfer raft.Future) error {
	err := transfer.Error()
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		n.numTransfers.Add(1)
	}
	return err
}

// watchTransfers returns ErrTransferStuck if a leadership transfer does not end, and nil when ctx is canceled.
func (n *Node) watchTransfers(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.blockedByTransfer:
		}
		if n.isTransferStuck(ctx) {
			return fmt.Errorf("coordinator: %w; restart this coordinator", ErrTransferStuck)
		}
	}
}

// isTransferStuck reports whether a single transfer blocks transferProbes consecutive writes.
func (n *Node) isTransferStuck(ctx context.Context) bool {
	before := n.numTransfers.Load()
	for range transferProbes {
		if !wait.Sleep(ctx, transferProbeInterval) {
			return false
		}
		if err := n.Barrier(ctx); !errors.Is(err, raft.ErrLeadershipTransferInProgress) || n.numTransfers.Load() != before {
			return false
		}
	}
	return true
}
