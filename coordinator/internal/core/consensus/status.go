package consensus

import (
	"context"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
)

// Report is one member's response to Poll.
type Report struct {
	Member *weirv1.Coordinator
	// Status is nil if the member did not respond.
	Status *weirv1.MemberStatus
	// The member took its status between these times of the local clock.
	Sent, Received time.Time
}

// Poll asks all other members for their status, and returns within RPCTimeout. client comes from NewClient.
func (n *Node) Poll(ctx context.Context, client *control.Client) []Report {
	ctx, cancel := context.WithTimeout(ctx, RPCTimeout)
	defer cancel()
	var reports []Report
	for _, member := range n.store.Coordinators() {
		if member.Id != n.cfg.Self.ID {
			reports = append(reports, Report{Member: member})
		}
	}
	var calls sync.WaitGroup
	for i := range reports {
		calls.Go(func() {
			r := &reports[i]
			r.Sent = time.Now()
			status, err := client.MemberStatus(ctx, r.Member.Address)
			r.Received = time.Now()
			if err == nil && status.Id == r.Member.Id { // Another coordinator may have taken over the address.
				r.Status = status
			}
		})
	}
	calls.Wait()
	return reports
}
