package coordinator

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/coordinator/internal/divergence"
)

// whileElected runs for as long as Raft has elected this coordinator. It serves unless there is evidence against its state.
func (c *Coordinator) whileElected(ctx context.Context) {
	defer c.alarms.Reset()
	defer c.behindArchive.Store(nil)
	if c.node.DivergedAt() == 0 {
		c.runTerm(ctx)
	}
	if index := c.node.DivergedAt(); index != 0 {
		c.alarms.Replace(alarm.Divergence, alarm.Alarm{Coordinator: c.cfg.ID, Text: divergence.Problem(c.cfg.ID, index)})
		c.replica.HandOver(ctx)
	}
	<-ctx.Done()
}

// resignIfBehind ends the service of this term if err shows that the cluster is behind its log archive (LA12). The
// coordinator stays elected, so that callers reach it and receive the remedy.
func (c *Coordinator) resignIfBehind(err error, resign func()) {
	if behind, ok := errors.AsType[*logarchive.BehindError](err); ok {
		c.behindArchive.Store(behind)
		c.alarms.Replace(alarm.BehindArchive, alarm.Alarm{Text: behind.Error(), HoldsDeletions: true})
		resign()
	}
}

// refusal returns the error for a call that needs a serving leader. Users fail at once if the cluster waits for an admin.
// Agents and running programs keep retrying, as in any other outage. So do members, which would take a failure for their removal.
func (c *Coordinator) refusal(caller auth.Identity, method string) error {
	isUser := caller.Role == auth.RoleUser && !caller.IsJob && caller.OwnRun == ""
	isInteractive := isUser && servesUsers(method) && method != weirv1.Control_JoinCluster_FullMethodName
	if behind := c.behindArchive.Load(); behind != nil && isInteractive {
		return status.Error(codes.FailedPrecondition, behind.Error())
	}
	if old := c.oldMember.Load(); old != nil && isInteractive {
		return old
	}
	return c.notLeader()
}

// notLeader returns the error that redirects a caller to the leader.
func (c *Coordinator) notLeader() error {
	if behind := c.behindArchive.Load(); behind != nil {
		return consensus.Redirect(behind.Error(), "")
	}
	if old := c.oldMember.Load(); old != nil {
		return consensus.Redirect(old.Error(), "")
	}
	return c.node.NotLeaderError(c.currentTerm() != nil)
}
