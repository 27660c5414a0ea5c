package consensus

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// Leadership runs the Raft-level tasks of a leader for one term.
type Leadership struct {
	node      *Node
	peers     *peerHealth
	membersMu wait.Mutex // see LockMembers
	resign    func()
	reconnect func()

	replication atomic.Pointer[replication] // set by WatchMembers
}

// NewLeadership returns the Leadership for a new term. resign must end the term, whatever Raft's state is. reconnect must
// close the streams of agents and tasks, which then learn of new coordinators and formats.
func (n *Node) NewLeadership(resign, reconnect func()) *Leadership {
	return &Leadership{node: n, peers: &peerHealth{unreachable: make(map[string]bool)}, membersMu: make(wait.Mutex, 1), resign: resign, reconnect: reconnect}
}

// Run reconciles membership, raises the state format, and watches peers and the disk until ctx ends.
func (l *Leadership) Run(ctx context.Context) {
	wait.All(ctx, l.reconcileMembers, l.raiseFormat, l.watchDisk, func(ctx context.Context) { l.peers.watch(ctx, l.node.raft) })
}

// LockMembers acquires the lock that is held from reading the members to committing an entry that relies on them.
func (l *Leadership) LockMembers(ctx context.Context) (unlock func(), err error) {
	return l.membersMu.Lock(ctx)
}

// commit proposes an entry, and returns the error of either the log or the state machine.
func (l *Leadership) commit(ctx context.Context, entry *weirv1.Entry) error {
	result, err := l.node.Propose(ctx, entry)
	return cmp.Or(err, result.Err)
}

// The replicated state defines the coordinators and their addresses, and the leader reconciles Raft's configuration
// with it. If leadership changes during a membership change, the next leader completes it (K5).

// MaxJoinLag is how many entries a new member may lag behind when it is promoted to voter.
const MaxJoinLag = 256

// configurationChange is one step from Raft's configuration toward the membership in the state.
type configurationChange struct {
	kind    changeKind
	id      raft.ServerID
	address raft.ServerAddress // Raft address; unset for a removal
}

type changeKind string

const (
	addMember     changeKind = "add"     // as a non-voter
	promoteMember changeKind = "promote" // to voter
	moveMember    changeKind = "move"    // to another address
	removeMember  changeKind = "remove"
	transferFirst changeKind = "handOver" // the leader is being removed, which its successor must do
)

// nextChange returns the next change to make, or nil if none is needed or possible. Additions precede removals, unless
// their address is in use. Servers are removed in the given order, except that the leader is removed last.
func nextChange(servers []raft.Server, members []*weirv1.Coordinator, self string) *configurationChange {
	for _, member := range members {
		id := raft.ServerID(member.Id)
		address := raft.ServerAddress(member.RaftAddress)
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == id })
		if addressHolder(servers, member) != "" {
			if i < 0 {
				continue
			}
			// A placeholder releases the member's old address, so that two members can swap. dialPeer uses the state.
			address = raft.ServerAddress(id)
		}
		switch {
		case i < 0:
			return &configurationChange{addMember, id, address}
		case member.Voter && servers[i].Suffrage != raft.Voter:
			return &configurationChange{promoteMember, id, address}
		case servers[i].Address != address:
			return &configurationChange{moveMember, id, address}
		}
	}
	var change *configurationChange
	for _, server := range servers {
		switch {
		case isMember(members, server.ID):
		case server.ID == raft.ServerID(self):
			change = &configurationChange{kind: transferFirst, id: server.ID}
		default:
			return &configurationChange{kind: removeMember, id: server.ID}
		}
	}
	return change
}

// reconcileMembers reconciles Raft's configuration with the state until ctx is canceled. When the addresses change, it
// makes agents and tasks reconnect.
func (l *Leadership) reconcileMembers(ctx context.Context) {
	var lastAddresses []string
	for ctx.Err() == nil {
		var members []*weirv1.Coordinator
		changed := l.node.store.Watch(fsm.TopicMembers, func(m *state.Machine) { members = m.Coordinators() })
		if addresses := fsm.AddressesOf(members); !slices.Equal(addresses, lastAddresses) {
			if lastAddresses != nil {
				l.reconnect()
			}
			lastAddresses = addresses
		}
		change := nextChange(l.unreachableFirst(), members, l.node.cfg.Self.ID)
		if change == nil {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		err := l.node.await(ctx, func() error { return l.reconfigure(ctx, change) })
		if ctx.Err() != nil {
			return
		} else if err != nil {
			l.node.logger.Info("membership change not applied yet", "change", change.kind, "member", change.id, "error", err)
			wait.Until(ctx, nil, time.Now().Add(RetryInterval))
			continue
		}
		l.node.logger.Info("membership changed", "change", change.kind, "member", change.id)
	}
}

// unreachableFirst returns Raft's configuration, starting with the servers whose removal cannot cost the quorum.
func (l *Leadership) unreachableFirst() []raft.Server {
	unreachable := l.Unreachable()
	var first, rest []raft.Server
	for _, server := range l.node.servers() {
		if unreachable[string(server.ID)] {
			first = append(first, server)
		} else {
			rest = append(rest, server)
		}
	}
	return append(first, rest...)
}

// removeServer removes a server from Raft's configuration, if a majority of the remaining voters responds. The removal may
// have been requested long ago, and it cannot be undone without that majority.
func (l *Leadership) removeServer(ctx context.Context, id raft.ServerID) error {
	ctx, cancel := context.WithTimeout(ctx, RPCTimeout)
	defer cancel()
	remaining := slices.DeleteFunc(slices.Clone(l.node.servers()), func(s raft.Server) bool { return s.ID == id })
	if err := l.node.confirmWith(ctx, func() []raft.Server { return remaining }); err != nil {
		return fmt.Errorf("reach a majority of the remaining voters: %w", err)
	}
	return l.node.raft.RemoveServer(id, 0, RPCTimeout).Error()
}

func (l *Leadership) reconfigure(ctx context.Context, change *configurationChange) error {
	switch change.kind {
	case addMember, moveMember: // AddNonvoter does not demote an existing voter.
		return l.node.raft.AddNonvoter(change.id, change.address, 0, RPCTimeout).Error()
	case promoteMember:
		return l.node.raft.AddVoter(change.id, change.address, 0, RPCTimeout).Error()
	case removeMember:
		return l.removeServer(ctx, change.id)
	default:
		return l.node.awaitTransfer(l.node.raft.LeadershipTransfer())
	}
}

// RecordMembers commits the initial members of a new cluster, or this coordinator's address if it has changed.
func (l *Leadership) RecordMembers(ctx context.Context) error {
	known := l.node.store.Coordinators()
	var updates []*weirv1.Coordinator
	if len(known) == 0 {
		for _, peer := range l.node.cfg.Peers {
			updates = append(updates, &weirv1.Coordinator{Id: peer.ID, Address: peer.Address, RaftAddress: peer.RaftAddress, Voter: true})
		}
	}
	for _, member := range known {
		if member.Id == l.node.cfg.Self.ID && !l.node.cfg.Self.hasAddresses(member) {
			member.Address = l.node.cfg.Self.Address
			member.RaftAddress = l.node.cfg.Self.RaftAddress
			updates = append(updates, member)
		}
	}
	if len(updates) == 0 {
		return nil
	}
	entry := &weirv1.Coordinators{Coordinators: updates}
	if len(known) == 0 {
		entry.TlsOnly, entry.FoundedFormat = true, state.Format
	}
	return l.commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: entry}})
}

// peerHealth tracks which members fail to respond to the leader's heartbeats.
type peerHealth struct {
	mu          sync.Mutex      // guards unreachable
	unreachable map[string]bool // by id
}

// Unreachable returns, by id, whether a member currently fails to respond to heartbeats.
func (l *Leadership) Unreachable() map[string]bool {
	l.peers.mu.Lock()
	defer l.peers.mu.Unlock()
	return maps.Clone(l.peers.unreachable)
}

func (h *peerHealth) set(id raft.ServerID, unreachable bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unreachable[string(id)] = unreachable
}

// watch observes the heartbeat results of r until ctx is canceled.
func (h *peerHealth) watch(ctx context.Context, r *raft.Raft) {
	observations := make(chan raft.Observation, 64) // Raft drops observations when this is full, but repeats failures.
	observer := raft.NewObserver(observations, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.FailedHeartbeatObservation, raft.ResumedHeartbeatObservation, raft.PeerObservation:
			return true
		}
		return false
	})
	r.RegisterObserver(observer)
	defer r.DeregisterObserver(observer)
	for {
		select {
		case <-ctx.Done():
			return
		case o := <-observations:
			switch event := o.Data.(type) {
			case raft.FailedHeartbeatObservation:
				h.set(event.PeerID, true)
			case raft.ResumedHeartbeatObservation:
				h.set(event.PeerID, false)
			case raft.PeerObservation: // The id of a removed member may be used again.
				h.set(event.Peer.ID, false)
			}
		}
	}
}
