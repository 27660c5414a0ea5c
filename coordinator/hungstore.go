package coordinator

import (
	"context"
	"errors"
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

// yieldWhileStoreHangs gives the leadership to a coordinator whose store works, whenever this one's hangs (LA13). It runs outside
// the terms, because a term may be waiting for the store.
func (c *Coordinator) yieldWhileStoreHangs(ctx context.Context) {
	for c.guardedBlobs != nil && ctx.Err() == nil {
		changed, hung := c.guardedBlobs.Hang()
		if hung == nil {
			c.hasNoSuccessor.Store(false)
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if c.node.Raft().State() == raft.Leader {
			err := c.node.HandOver(ctx, c.votersWithAStore(ctx))
			c.hasNoSuccessor.Store(err != nil)
			if err == nil {
				c.logger.Error("transferred leadership", "reason", hung)
			}
		}
		wait.Sleep(ctx, successorInterval)
	}
}

// redirectIfYielding returns the status for a call that has ended with err. If a hung store is the cause, it waits until another
// coordinator leads, where the client repeats the call, or until the search for one has failed.
func (c *Coordinator) redirectIfYielding(ctx context.Context, err error) error {
	if c.guardedBlobs == nil || auth.CallOf(ctx).Term == nil || !control.IsStoreUnavailable(status.Convert(err)) {
		return err
	}
	if _, hung := c.guardedBlobs.Hang(); hung == nil {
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
func (c *Coordinator) votersWithAStore(ctx context.Context) []string {
	client, err := c.node.NewClient(c.self.Address)
	if err != nil {
		return nil
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	members := c.store.Coordinators()
	ids := make([]string, len(members))
	var wg sync.WaitGroup
	for i, member := range members {
		if !member.Voter || member.Id == c.cfg.ID {
			continue
		}
		wg.Go(func() {
			answer, _ := client.Examine(ctx, member.Address, &weirv1.Examination{Clock: timestamppb.Now()}) // No answer has no findings.
			if slices.ContainsFunc(answer.GetFindings(), func(f *weirv1.Examined) bool { return f.Check == "store" && f.State == enroll.OK }) {
				ids[i] = member.Id
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}
