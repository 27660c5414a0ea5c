package coordinator

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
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
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if c.node.Raft().State() == raft.Leader {
			if err := c.node.HandOver(ctx, c.votersWithAStore(ctx)); err == nil {
				c.logger.Error("transferred leadership", "reason", hung)
			}
		}
		wait.Sleep(ctx, successorInterval)
	}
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
