package consensus

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/fsm"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/control"
)

// Leadership is what the Raft layer does only during a term in which its node leads.
type Leadership struct {
	node      *Node
	peers     *peerHealth
	joining   wait.Mutex // see LockMembers
	resign    func()
	reconnect func()
}

// NewLeadership returns the Leadership for a new term. resign must end the term, whatever Raft's state is. reconnect must
// close the streams of agents and tasks, which then learn of new coordinators and formats.
func (n *Node) NewLeadership(resign, reconnect func()) *Leadership {
	return &Leadership{node: n, peers: &peerHealth{unreachable: make(map[string]bool)}, joining: make(wait.Mutex, 1), resign: resign, reconnect: reconnect}
}

// Run reconciles membership, raises the state format, and watches peers and the disk until ctx ends.
func (l *Leadership) Run(ctx context.Context) {
	wait.All(ctx, l.reconcileMembers, l.raiseFormat, l.watchDisk, func(ctx context.Context) { l.peers.watch(ctx, l.node.raft) })
}

// LockMembers acquires the lock that is held from reading the members to committing an entry that relies on them.
func (l *Leadership) LockMembers(ctx context.Context) (unlock func(), err error) {
	return l.joining.Lock(ctx)
}

// commit proposes an entry, and returns the error of either the log or the state machine.
func (l *Leadership) commit(ctx context.Context, entry *weirv1.Entry) error {
	result, err := l.node.Propose(ctx, entry)
	return cmp.Or(err, result.Err)
}

// The state says who shall be a coordinator, and where they are; the leader makes raft's own configuration follow it. So a
// change that loses its leader in the middle is finished by the next one.

// MaxJoinLag is how many entries a newcomer may be behind when it begins to count for the majority.
const MaxJoinLag = 256

// configurationChange is one step from raft's configuration to the one that the state asks for.
type configurationChange struct {
	kind    changeKind
	id      raft.ServerID
	address raft.ServerAddress // of its log; for those that stay
}

type changeKind string

const (
	addMember     changeKind = "add"     // to receive the log
	promoteMember changeKind = "promote" // to count for the majority
	moveMember    changeKind = "move"    // to another address
	removeMember  changeKind = "remove"
	transferFirst changeKind = "handOver" // the leader itself has to go: the next one will remove it
)

// nextChange returns what to do next, or nil if raft knows all members as they shall be.
func nextChange(servers []raft.Server, members []*weirv1.Coordinator, self string) *configurationChange {
	for _, member := range members {
		id, address := raft.ServerID(member.Id), raft.ServerAddress(member.RaftAddress)
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == id })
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
		case slices.ContainsFunc(members, func(m *weirv1.Coordinator) bool { return raft.ServerID(m.Id) == server.ID }):
		case server.ID == raft.ServerID(self):
			change = &configurationChange{kind: transferFirst, id: server.ID}
		default:
			return &configurationChange{kind: removeMember, id: server.ID}
		}
	}
	return change
}

// reconcileMembers makes raft's configuration follow the state until ctx ends.
func (l *Leadership) reconcileMembers(ctx context.Context) {
	var told []string
	for ctx.Err() == nil {
		var members []*weirv1.Coordinator
		changed := l.node.store.Watch(fsm.TopicMembers, func(m *state.Machine) { members = m.Coordinators() })
		if addresses := fsm.AddressesOf(members); !slices.Equal(addresses, told) {
			if told != nil {
				l.reconnect()
			}
			told = addresses
		}
		change := nextChange(l.node.servers(), members, l.node.cfg.Self.ID)
		if change == nil {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		err := l.node.await(ctx, func() error { return l.reconfigure(change) })
		if ctx.Err() != nil {
			return
		} else if err != nil {
			l.node.logger.Info("membership change not applied yet", "change", change.kind, "member", change.id, "error", err)
			wait.Until(ctx, nil, time.Now().Add(wait.RetryInterval))
			continue
		}
		l.node.logger.Info("membership changed", "change", change.kind, "member", change.id)
	}
}

func (l *Leadership) reconfigure(change *configurationChange) error {
	switch change.kind {
	case addMember, moveMember: // which leaves a voter what it is
		return l.node.raft.AddNonvoter(change.id, change.address, 0, wait.RPCTimeout).Error()
	case promoteMember:
		return l.node.raft.AddVoter(change.id, change.address, 0, wait.RPCTimeout).Error()
	case removeMember:
		return l.node.raft.RemoveServer(change.id, 0, wait.RPCTimeout).Error()
	default:
		return l.node.raft.LeadershipTransfer().Error()
	}
}

// RecordMembers names the members of a new cluster, and corrects the address of this one if it has moved.
func (l *Leadership) RecordMembers(ctx context.Context) error {
	var known []*weirv1.Coordinator
	l.node.store.View(func(m *state.Machine) { known = m.Coordinators() })
	var news []*weirv1.Coordinator
	if len(known) == 0 {
		for _, peer := range l.node.cfg.Peers {
			news = append(news, &weirv1.Coordinator{Id: peer.ID, Address: peer.Address, RaftAddress: peer.RaftAddress, Voter: true})
		}
	}
	for _, member := range known {
		if member.Id == l.node.cfg.Self.ID && !l.node.cfg.Self.hasAddresses(member) {
			member.Address, member.RaftAddress = l.node.cfg.Self.Address, l.node.cfg.Self.RaftAddress
			news = append(news, member)
		}
	}
	if len(news) == 0 {
		return nil
	}
	entry := &weirv1.Coordinators{Coordinators: news}
	if len(known) == 0 {
		entry.TlsOnly, entry.FoundedFormat = true, state.Format
	}
	err := l.commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: entry}})
	return err
}

// peerHealth knows which members do not answer the leader.
type peerHealth struct {
	mu          sync.Mutex      // guards mute
	unreachable map[string]bool // by id
}

// Unreachable returns, by id, whether a member currently fails to respond to heartbeats.
func (l *Leadership) Unreachable() map[string]bool {
	l.peers.mu.Lock()
	defer l.peers.mu.Unlock()
	return maps.Clone(l.peers.unreachable)
}

func (c *peerHealth) set(id raft.ServerID, mute bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unreachable[string(id)] = mute
}

// watch follows the heartbeats of r until ctx ends.
func (c *peerHealth) watch(ctx context.Context, r *raft.Raft) {
	observations := make(chan raft.Observation, 64) // when it is full, raft drops them; a silent member is told again
	observer := raft.NewObserver(observations, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.FailedHeartbeatObservation, raft.ResumedHeartbeatObservation:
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
			switch seen := o.Data.(type) {
			case raft.FailedHeartbeatObservation:
				c.set(seen.PeerID, true)
			case raft.ResumedHeartbeatObservation:
				c.set(seen.PeerID, false)
			}
		}
	}
}

// Package state says what a format is. Here the leader raises it, and each coordinator keeps older releases out of its folder.

// FormatInterval is the time between two questions whether all coordinators know the next format.
const FormatInterval = time.Second

// raiseFormat puts the rules of each newer format into force as soon as all coordinators know it, until ctx ends.
func (l *Leadership) raiseFormat(ctx context.Context) {
	client, err := l.node.NewClient(l.node.cfg.Self.Address)
	if err != nil {
		panic(fmt.Sprintf("coordinator: create client: %v", err))
	}
	defer client.Close()
	told := ""
	for ctx.Err() == nil && l.node.store.Format() < state.Format {
		next := l.node.store.Format() + 1
		members := l.node.store.Coordinators()
		obstacle := l.formatBlocker(ctx, client, members, next)
		if obstacle == "" {
			if err := l.CommitFormat(ctx, next, members); err == nil {
				l.node.logger.Info("state format upgraded", "format", next)
				l.reconnect() // agents and tasks say again what they can do
				continue
			} else if ctx.Err() == nil {
				obstacle = err.Error()
			}
		}
		if obstacle != told && ctx.Err() == nil {
			l.node.logger.Info("state format not upgraded yet", "format", next-1, "reason", obstacle)
			told = obstacle
		}
		wait.Until(ctx, nil, time.Now().Add(FormatInterval))
	}
}

// formatBlocker says which coordinator keeps a format from being put into force, or "".
func (l *Leadership) formatBlocker(ctx context.Context, client *control.Client, members []*weirv1.Coordinator, format uint32) string {
	ctx, cancel := context.WithTimeout(ctx, wait.RPCTimeout)
	defer cancel()
	for _, server := range l.node.servers() {
		if !slices.ContainsFunc(members, func(m *weirv1.Coordinator) bool { return m.Id == string(server.ID) }) {
			return fmt.Sprintf("coordinator %s is being removed", server.ID)
		}
	}
	for _, member := range members {
		if member.Id == l.node.cfg.Self.ID {
			continue
		}
		if knows, err := client.KnowsFormat(ctx, member.Address, format); err != nil {
			return fmt.Sprintf("coordinator %s is not responding", member.Id)
		} else if !knows {
			return fmt.Sprintf("coordinator %s runs an older release", member.Id)
		}
	}
	return ""
}

// CommitFormat puts a format into force that these members know.
func (l *Leadership) CommitFormat(ctx context.Context, format uint32, members []*weirv1.Coordinator) error {
	done, err := l.joining.Lock(ctx)
	if err != nil {
		return err
	}
	defer done()
	if !slices.Equal(fsm.AddressesOf(members), fsm.AddressesOf(l.node.store.Coordinators())) {
		return fmt.Errorf("cluster membership has changed")
	}
	// It names no member: all that it does is to be of a newer format.
	raising := new(weirv1.Coordinators)
	l.node.store.View(func(m *state.Machine) { raising.FoundedFormat = m.FoundedFormat() })
	err = l.commit(ctx, &weirv1.Entry{Format: format, Command: &weirv1.Entry_Coordinators{Coordinators: raising}})
	return err
}

// followFormat returns an error when this coordinator meets what a newer release has written, and nil when ctx ends. Whenever
// the format in force is raised, it saves the state as often as snapshots are kept: an older release that is put back later then
// finds none that it could read, and ends, instead of taking the log for an empty one.
func (n *Node) followFormat(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.store.Stopped():
			return fmt.Errorf("coordinator: %w", n.store.NewerError())
		case <-n.store.FormatRaised():
		}
		if err := n.latchTLS(); err != nil {
			return fmt.Errorf("coordinator: %w", err)
		}
		for saved := 0; saved < keptSnapshots && ctx.Err() == nil && n.store.NewerError() == nil; {
			if err := n.await(ctx, func() error { return n.raft.Snapshot().Error() }); err == nil {
				saved++
			} else {
				wait.Until(ctx, nil, time.Now().Add(FormatInterval))
			}
		}
	}
}
