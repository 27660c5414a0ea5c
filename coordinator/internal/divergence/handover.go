package divergence

import (
	"context"
	"time"

	"github.com/weir-ml/weir/internal/wait"
)

// handOverInterval is the pause between attempts to find a successor.
const handOverInterval = 200 * time.Millisecond

// HandOver tries to transfer the leadership of a diverged coordinator until ctx ends. Such a coordinator cannot simply abstain
// from elections: if it has the longest log, no other survivor can win before it has replicated that log.
func (r *Replica) HandOver(ctx context.Context) {
	client := r.newClient()
	defer client.Close()
	for ctx.Err() == nil {
		var successors []string
		for _, peer := range r.node.Poll(ctx, client) {
			// A transfer to a peer that lags or is down would block all further transfers.
			if peer.Member.Voter && peer.Status.GetLastIndex() >= r.node.Raft().LastIndex() && peer.Status.GetDivergedAt() == 0 {
				successors = append(successors, peer.Member.Id)
			}
		}
		if err := r.node.HandOver(ctx, successors); err != nil {
			r.logger.Debug("leadership not transferred yet", "error", err)
		}
		wait.Until(ctx, nil, time.Now().Add(handOverInterval))
	}
}
