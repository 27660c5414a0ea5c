package coordinator

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/enroll"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// successorTimeout is how long another coordinator may take to show that its store works.
	successorTimeout = 5 * time.Second
	// successorInterval is the pause between searches for a successor.
	successorInterval = time.Second
)

// yieldWhileStoreFails gives the leadership to a coordinator whose store works, whenever this one's hangs (LA13), or is not the
// cluster's current store (LA14). It runs outside the terms, because a term may be waiting for the store.
func (c *Coordinator) yieldWhileStoreFails(ctx context.Context) {
	for c.guardedBlobs != nil && ctx.Err() == nil {
		c.noteReservation()
		changed, _ := c.guardedBlobs.Hang()
		isLeader := c.node.Raft().State() == raft.Leader
		if isLeader && c.guardedBlobs.Missing() != nil {
			checkCtx, cancel := context.WithTimeout(ctx, successorTimeout)
			_ = c.guardedBlobs.Check(checkCtx) // The store may have returned since the last call.
			cancel()
		}
		fault := c.guardedBlobs.Fault()
		switch {
		case fault == nil || !isLeader:
			c.hasNoSuccessor.Store(false)
		case c.storeEvidence.dispute.Load() != nil: // compareStores decides.
			c.hasNoSuccessor.Store(true)
		default:
			err := c.node.HandOver(ctx, c.votersWithAStore(ctx))
			c.hasNoSuccessor.Store(err != nil)
			if err == nil {
				c.logger.Error("transferred leadership", "reason", fault)
			}
		}
		wait.Until(ctx, changed, time.Now().Add(successorInterval))
	}
}

// redirectIfYielding returns the status for a call that has ended with err. If an unusable store is the cause, it waits until
// another coordinator leads, where the client repeats the call, or until the search for one has failed.
func (c *Coordinator) redirectIfYielding(ctx context.Context, err error) error {
	if c.guardedBlobs == nil || auth.CallOf(ctx).Term == nil || !control.IsStoreUnavailable(status.Convert(err)) {
		return err
	}
	if c.guardedBlobs.Fault() == nil {
		return err
	}
	for start := time.Now(); !c.hasNoSuccessor.Load() && time.Since(start) < 2*successorTimeout; {
		if !wait.Sleep(ctx, successorInterval/10) {
			break
		}
	}
	if errors.Is(context.Cause(ctx), consensus.ErrTermEnded) {
		return c.notLeader()
	}
	return err
}

// votersWithAStore returns the ids of the other voters that can write and read the blob store now.
func (c *Coordinator) votersWithAStore(ctx context.Context) (ids []string) {
	for id, finding := range c.examineStores(ctx, "") {
		if finding.GetState() == enroll.OK {
			ids = append(ids, id)
		}
	}
	return ids
}

// otherVoters returns the voters except this coordinator.
func (c *Coordinator) otherVoters() []*weirv1.Coordinator {
	return slices.DeleteFunc(slices.Clone(c.store.Coordinators()), func(m *weirv1.Coordinator) bool { return !m.Voter || m.Id == c.cfg.ID })
}

// examineStores makes the other voters check their stores, and look for a marker unless it is "". It yields their ids and
// findings as they respond. The finding is nil without a response.
func (c *Coordinator) examineStores(ctx context.Context, marker string) iter.Seq2[string, *weirv1.Examined] {
	type response struct {
		id      string
		finding *weirv1.Examined
	}
	return func(yield func(string, *weirv1.Examined) bool) {
		client, err := c.node.NewClient(c.self.Address)
		if err != nil {
			return
		}
		defer client.Close()
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithTimeout(ctx, successorTimeout)
		defer cancel()
		voters := c.otherVoters()
		responses := make(chan response, len(voters))
		for _, member := range voters {
			wg.Go(func() {
				r := response{id: member.Id}
				request := &weirv1.Examination{Clock: timestamppb.Now(), StoreMarker: marker}
				answer, _ := client.Examine(ctx, member.Address, request) // No answer has no findings.
				for _, f := range answer.GetFindings() {
					if f.Check == "store" {
						r.finding = f
					}
				}
				responses <- r
			})
		}
		for range voters {
			if r := <-responses; !yield(r.id, r.finding) {
				return
			}
		}
	}
}
