package consensus

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/internal/control/overload"
	"github.com/weir-ml/weir/internal/wait/timescale"
)

// Raft detects a failed leader only after one to three heartbeat timeouts, because the leader may just be slow. A dead
// process, unlike a slow one, closes its connections. A follower that sees a connection close, and then receives nothing
// for one leader lease, therefore starts an election immediately. So does a leader that has lost its lease. Both still
// need pre-votes from a majority that has also lost the leader, so a single broken connection cannot depose a leader.
//
// Under overload the timeouts and the lease grow instead (L8). Otherwise elections and terms end before they are useful.

// raftStatus is what a node knows about the leadership at one time.
type raftStatus struct {
	state       raft.RaftState
	term        uint64
	lastContact time.Time
}

// electionPolicy chooses Raft's timeouts. It reads no clock and is not safe for concurrent use.
type electionPolicy struct {
	profile timeouts
	// repeats records a delay whenever an election closely follows another, which means that the earlier election failed
	// or its winner lost the lease.
	repeats   overload.Delays
	term      uint64
	termBegan time.Time // zero for the term in which the node started
	// An early election lasts until earlyUntil, or until there is a contact after earlyContact.
	earlyUntil, earlyContact time.Time
}

// electEarly starts an early election, if the node is a follower that has had no contact for a lease.
func (p *electionPolicy) electEarly(s raftStatus, now time.Time) bool {
	if s.state != raft.Follower || s.lastContact.IsZero() || now.Sub(s.lastContact) < p.profile.lease {
		return false
	}
	p.earlyUntil = now.Add(2 * p.profile.heartbeat)
	p.earlyContact = s.lastContact
	return true
}

// timeouts returns the timeouts that Raft must use now. stalls is the slack for the stalls of this process.
func (p *electionPolicy) timeouts(s raftStatus, stalls time.Duration, now time.Time) (heartbeat, election, lease time.Duration) {
	if p.term != 0 && s.term > p.term {
		if now.Sub(p.termBegan) < overload.Window {
			p.repeats.Add(p.profile.election, now)
		}
		p.termBegan = now
	}
	p.term = s.term
	slack := min(stalls+p.repeats.Slack(now), overload.MaxSlack)
	heartbeat, election, lease = p.profile.heartbeat, p.profile.election, timescale.Of(p.profile.lease)+slack
	switch {
	case s.state == raft.Leader: // Raft derives its heartbeat interval from the timeout, so the timeout must not grow.
		return heartbeat, election, lease
	case now.Before(p.earlyUntil) && s.lastContact.Equal(p.earlyContact):
		return p.profile.lease, p.profile.lease + slack, lease // the lowest heartbeat timeout that Raft accepts
	case s.state == raft.Candidate: // It may become the leader at any time.
		return heartbeat, election + slack, lease
	case s.lastContact.IsZero(): // The node has no leader to mistake for dead, so a test build can start as fast as a normal build.
		return heartbeat + slack, election + slack, lease
	}
	return timescale.Of(heartbeat) + slack, timescale.Of(election) + slack, lease
}

// Slack returns the time by which failure detectors extend their timeouts, because this process has recently stalled.
func (n *Node) Slack() time.Duration {
	n.stallsMu.Lock()
	defer n.stallsMu.Unlock()
	return n.stalls.Check(time.Now())
}

// adaptTimeouts applies an electionPolicy to Raft, and detects the stalls of this process, until ctx is canceled.
func (n *Node) adaptTimeouts(ctx context.Context) {
	policy := electionPolicy{profile: profiles[n.cfg.Profile]}
	status := func() raftStatus { return raftStatus{n.raft.State(), n.raft.CurrentTerm(), n.raft.LastContact()} }
	ticks := time.Tick(overload.CheckInterval)
	var early <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		case <-n.leaderLost:
			// All followers see the disconnect simultaneously. Stagger their candidacies to avoid a split vote.
			rank := slices.IndexFunc(n.servers(), func(s raft.Server) bool { return s.ID == raft.ServerID(n.cfg.Self.ID) })
			early = time.After(policy.profile.lease + time.Duration(rank+1)*policy.profile.lease/10)
		case <-early:
			if policy.electEarly(status(), time.Now()) {
				n.logger.Info("the leader closed its connection or lost its lease; starting an election early")
			}
		}
		n.setTimeouts(policy.timeouts(status(), n.Slack(), time.Now()))
	}
}

// setTimeouts reloads Raft's timeouts. Lowering the heartbeat timeout makes a follower recheck its last contact.
func (n *Node) setTimeouts(heartbeat, election, lease time.Duration) {
	if cfg := n.raft.ReloadableConfig(); cfg.HeartbeatTimeout != heartbeat || cfg.ElectionTimeout != election {
		cfg.HeartbeatTimeout, cfg.ElectionTimeout = heartbeat, election
		setLease(n.raft, min(lease, heartbeat)) // ReloadConfig rejects a lease longer than the heartbeat timeout.
		if err := n.raft.ReloadConfig(cfg); err != nil {
			n.logger.Warn("cannot change Raft timeouts", "error", err)
		}
	}
	setLease(n.raft, lease)
}
