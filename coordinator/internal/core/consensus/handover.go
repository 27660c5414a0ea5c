package consensus

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// HandOver transfers leadership to the first of the successors that accepts it. The successor first receives all entries
// that it lacks. Proposals fail during a transfer.
func (n *Node) HandOver(ctx context.Context, successors []string) error {
	err := errors.New("no other coordinator can lead")
	for _, id := range successors {
		err = n.await(ctx, func() error {
			return n.awaitTransfer(n.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id)))
		})
		if err == nil || ctx.Err() != nil {
			return err
		}
		err = fmt.Errorf("transfer leadership to %s: %w", id, err)
	}
	return err
}
