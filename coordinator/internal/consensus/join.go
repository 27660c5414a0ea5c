package consensus

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
)

// membershipInterval is the time between two looks at this coordinator's own place. They cost nothing while all is well.
const membershipInterval = 250 * time.Millisecond

// ErrRemoved ends a coordinator that is no member any more.
var ErrRemoved = errors.New("removed from the cluster")

// watchMembership asks the leader for this coordinator's place whenever something is amiss with it: when it has not been given a
// vote yet, has moved, or hears of no leader. That is also how it learns that it was removed, wherever it was at that time;
// then it returns ErrRemoved. Else it returns nil when ctx ends.
func (n *Node) watchMembership(ctx context.Context) error {
	ticker := time.NewTicker(membershipInterval)
	defer ticker.Stop()
	var logged []string
	for scanned := false; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if n.isSettledMember() {
			continue
		}
		err := n.requestMembership(ctx, false, logged...)
		if status.Code(err) == codes.FailedPrecondition {
			n.logger.Warn("this coordinator was removed from the cluster; exiting", "answer", status.Convert(err).Message())
			return ErrRemoved
		}
		if err != nil && !scanned {
			logged, scanned = n.loggedAddresses(), true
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

func (n *Node) isSettledMember() bool {
	if _, leader := n.raft.LeaderWithID(); leader == "" {
		return false
	}
	placed := false
	n.store.View(func(m *state.Machine) {
		me := m.Coordinator(n.cfg.Self.ID)
		placed = me.GetVoter() && n.cfg.Self.hasAddresses(me) || m.Index() == 0
	})
	return placed
}

// requestMembership asks whichever coordinator leads, for RPCTimeout at most. It tries the extra addresses too.
func (n *Node) requestMembership(ctx context.Context, newcomer bool, extra ...string) error {
	var addresses []string
	for _, address := range append(n.knownAddresses(), extra...) {
		if !slices.Contains(addresses, address) { // A client would cycle between duplicates and never try the rest.
			addresses = append(addresses, address)
		}
	}
	client, err := n.NewClient(addresses...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, wait.RPCTimeout)
	defer cancel()
	request := &weirv1.JoinClusterRequest{
		Coordinator: &weirv1.Coordinator{Id: n.cfg.Self.ID, Address: n.cfg.Self.Address, RaftAddress: n.cfg.Self.RaftAddress}, Newcomer: newcomer,
		Format: state.Format,
	}
	n.store.View(func(m *state.Machine) { request.AppliedIndex = m.Index() })
	answer, err := client.Control().JoinCluster(ctx, request)
	if err == nil && answer.GetSealed() {
		err = n.latch.close()
	}
	return err
}

// knownAddresses returns where coordinators may be: as the state says, as the configuration says, and this one at the end.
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

// joinCluster asks a cluster to take this coordinator in, until it has agreed or refused, or ctx ends.
func (n *Node) joinCluster(ctx context.Context) error {
	n.logger.Info("joining the cluster", "coordinators", n.cfg.Join)
	for {
		err := n.requestMembership(ctx, true)
		switch status.Code(err) {
		case codes.OK:
			return nil
		case codes.FailedPrecondition, codes.InvalidArgument, codes.Unauthenticated, codes.PermissionDenied:
			return fmt.Errorf("join the cluster: %s", status.Convert(err).Message())
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		n.logger.Warn("waiting for a leader to admit this coordinator", "answer", status.Convert(err).Message())
		wait.Until(ctx, nil, time.Now().Add(wait.RetryInterval))
	}
}

// idResolver makes Raft address peers by id. dialPeer finds their network addresses.
type idResolver struct{}

// ServerAddr implements raft.ServerAddressProvider.
func (idResolver) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// dialPeer connects to the log of the peer with this id, wherever it may be.
func (n *Node) dialPeer(ctx context.Context, id string) (net.Conn, error) {
	addresses := n.raftAddresses(id)
	err := fmt.Errorf("unknown coordinator %s", id)
	for i, address := range addresses {
		attempt, cancel := ctx, context.CancelFunc(func() {})
		if deadline, ok := ctx.Deadline(); ok && i+1 < len(addresses) {
			attempt, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		}
		var conn net.Conn
		conn, err = n.dialRaft(attempt, address)
		cancel()
		if err == nil {
			return conn, nil
		}
	}
	return nil, err
}

// raftAddresses returns where the log of a peer may be: where it was when it last had a place; after a start, when the state is
// still empty, where it was for raft; and where the configuration says, in case all coordinators have moved at once.
func (n *Node) raftAddresses(id string) []string {
	var addresses []string
	add := func(address string) {
		if address != "" && !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	n.store.View(func(m *state.Machine) { add(m.Coordinator(id).GetRaftAddress()) })
	if n.opened.Load() {
		for _, server := range n.servers() {
			if server.ID == raft.ServerID(id) {
				add(string(server.Address))
			}
		}
	}
	for _, peer := range n.cfg.Peers {
		if peer.ID == id {
			add(peer.RaftAddress)
		}
	}
	return addresses
}
