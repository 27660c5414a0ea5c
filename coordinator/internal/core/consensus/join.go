package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// membershipInterval is the time between a coordinator's checks of its own membership. A settled member checks again only
// after the state or the leader has changed.
const membershipInterval = 250 * time.Millisecond

// ErrRemoved is returned by Node.Run when the coordinator is no longer a member of the cluster.
var ErrRemoved = errors.New("removed from the cluster")

// watchMembership sends a join request whenever this coordinator is not yet a voter, has changed its address, or knows
// no leader. The response also reveals a removal, even one that happened while the coordinator was down, and
// watchMembership then returns ErrRemoved. It returns nil when ctx is canceled.
func (n *Node) watchMembership(ctx context.Context) error {
	leaderChanged := make(chan raft.Observation, 1) // Raft drops further observations while one is pending.
	observer := raft.NewObserver(leaderChanged, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	n.raft.RegisterObserver(observer)
	defer n.raft.DeregisterObserver(observer)
	ticker := time.NewTicker(membershipInterval)
	defer ticker.Stop()
	var logged []string
	for scanned := false; ; {
		if !wait.Tick(ctx, ticker.C) {
			return nil
		}
		if settled, stateChanged := n.isSettledMember(); settled {
			select {
			case <-ctx.Done():
			case <-stateChanged:
			case <-leaderChanged:
			}
			ticker.Reset(membershipInterval)
			continue
		}
		if n.isSoleMember() {
			continue
		}
		err := n.requestMembership(ctx, false, logged...)
		if status.Code(err) == codes.FailedPrecondition {
			n.logger.Warn("this coordinator was removed from the cluster; exiting", "answer", status.Convert(err).Message())
			return ErrRemoved
		}
		if err != nil && !scanned {
			logged, scanned = n.loggedAddresses(), true
			if n.mayHaveLostPeers() {
				n.logger.Warn("this coordinator has not found a leader yet: " + movedAdvice)
			}
		}
	}
}

// loggedAddresses returns the addresses of coordinators in the log entries that are not applied yet. After a restart,
// entries are applied only when a leader confirms them, and no leader contacts a removed member. A founder's snapshot
// and configuration may name no coordinator but itself.
func (n *Node) loggedAddresses() (addresses []string) {
	var applied uint64
	n.store.View(func(m *state.Machine) { applied = m.Index() })
	for index := n.raft.LastIndex(); index > applied; index-- {
		var log raft.Log
		if n.disk.GetLog(index, &log) != nil {
			break
		}
		entry := new(weirv1.Entry)
		if log.Type != raft.LogCommand || proto.Unmarshal(log.Data, entry) != nil {
			continue
		}
		for _, member := range entry.GetCoordinators().GetCoordinators() {
			if member.GetId() != n.cfg.Self.ID && !slices.Contains(addresses, member.GetAddress()) {
				addresses = append(addresses, member.GetAddress())
			}
		}
	}
	return addresses
}

// isSettledMember reports whether this coordinator needs no join request. If so, it also returns a channel that is closed
// when the state changes.
func (n *Node) isSettledMember() (settled bool, changed <-chan struct{}) {
	if n.Leader() == "" {
		return false, nil
	}
	changed = n.store.Watch(fsm.TopicAll, func(m *state.Machine) {
		self := m.Coordinator(n.cfg.Self.ID)
		settled = (self.GetVoter() && n.cfg.Self.hasAddresses(self)) || m.Index() == 0
	})
	return settled, changed
}

// requestMembership sends a join request to the leader, which it looks for at the known and the extra addresses. It
// times out after RPCTimeout.
func (n *Node) requestMembership(ctx context.Context, isNew bool, extraAddresses ...string) error {
	client, err := n.NewClient(append(n.knownAddresses(), extraAddresses...)...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, RPCTimeout)
	defer cancel()
	request := &weirv1.JoinClusterRequest{
		Coordinator: &weirv1.Coordinator{Id: n.cfg.Self.ID, Address: n.cfg.Self.Address, RaftAddress: n.cfg.Self.RaftAddress}, Newcomer: isNew,
		Format: state.Format,
	}
	n.store.View(func(m *state.Machine) { request.AppliedIndex = m.Index() })
	_, err = n.joinOwnTimeline(ctx, client, request)
	return err
}

// knownAddresses returns the possible addresses of coordinators: those in the state, then the configured ones, then
// this coordinator's.
func (n *Node) knownAddresses() []string {
	var addresses []string
	n.store.View(func(m *state.Machine) { addresses = fsm.AddressesOf(m.Coordinators()) })
	addresses = append(addresses, n.cfg.Join...)
	for _, peer := range n.cfg.Peers {
		if peer.ID != n.cfg.Self.ID {
			addresses = append(addresses, peer.Address)
		}
	}
	return append(addresses, n.cfg.Self.Address)
}

// joinCluster requests membership as a new coordinator until the cluster accepts or rejects it, or ctx is canceled.
func (n *Node) joinCluster(ctx context.Context) error {
	n.logger.Info("joining the cluster", "coordinators", n.cfg.Join)
	for {
		err := n.requestMembership(ctx, true)
		if err == nil {
			return nil
		} else if isRejection(err) {
			return fmt.Errorf("join the cluster: %s", status.Convert(err).Message())
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		n.logger.Warn("waiting for a leader to admit this coordinator", "answer", status.Convert(err).Message())
		wait.Until(ctx, nil, time.Now().Add(RetryInterval))
	}
}

// Rejoin makes one attempt to join the cluster, for a node that is in Config.Peers but has no log. The leader may admit
// the node as a new member or as an existing voter. Rejoin returns an error if the leader rejects the node. Only
// Config.Bootstrap may call Rejoin.
func (n *Node) Rejoin(ctx context.Context) (admitted bool, err error) {
	if err = n.requestMembership(ctx, true); status.Code(err) == codes.FailedPrecondition {
		err = n.requestMembership(ctx, false)
	}
	if isRejection(err) {
		return false, fmt.Errorf("join the cluster: %s", status.Convert(err).Message())
	}
	return err == nil, nil
}

// isRejection reports whether repeating a join request is futile.
func isRejection(err error) bool {
	return slices.Contains([]codes.Code{codes.FailedPrecondition, codes.InvalidArgument, codes.Unauthenticated, codes.PermissionDenied}, status.Code(err))
}
