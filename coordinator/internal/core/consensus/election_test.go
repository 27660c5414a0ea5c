package consensus

import (
	"cmp"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestElectionTimeoutsAdaptToOverload(t *testing.T) {
	ms := func(n int) time.Duration { return time.Duration(n) * time.Millisecond }
	at := func(n int) time.Time { return time.Unix(1000, 0).Add(ms(n)) }
	policy := electionPolicy{profile: profiles["local"]}
	for _, step := range []struct {
		name                string
		at                  int // in ms, like the other times
		state               raft.RaftState
		term                uint64
		contact, stalls     int
		disconnect          bool
		heartbeat, election int
		lease               int // 0 for the profile's
	}{
		{name: "the start", state: raft.Follower, term: 1, heartbeat: 1000, election: 1000},
		{name: "one election is no overload", at: 1000, state: raft.Follower, term: 2, heartbeat: 1000, election: 1000},
		{name: "a second one is", at: 2000, state: raft.Follower, term: 3, heartbeat: 1500, election: 1500, lease: 1000},
		{name: "a third one adds to it", at: 3000, state: raft.Follower, term: 4, heartbeat: 2000, election: 2000, lease: 1500},
		{name: "stalls add to it", at: 3100, state: raft.Follower, term: 4, stalls: 300, heartbeat: 2300, election: 2300, lease: 1800},
		{name: "the slack is bounded", at: 3200, state: raft.Follower, term: 4, stalls: 5000, heartbeat: 6000, election: 6000, lease: 5500},
		{name: "a leader keeps its heartbeat rate", at: 3300, state: raft.Leader, term: 4, heartbeat: 1000, election: 1000, lease: 1500},
		{name: "so does a candidate", at: 3400, state: raft.Candidate, term: 4, heartbeat: 1000, election: 2000, lease: 1500},
		{name: "a disconnect after contact", at: 4000, state: raft.Follower, term: 4, contact: 3900, disconnect: true, heartbeat: 2000, election: 2000, lease: 1500},
		{name: "a dead leader is replaced early", at: 4500, state: raft.Follower, term: 4, contact: 3900, disconnect: true, heartbeat: 500, election: 1500, lease: 1500},
		{name: "contact ends the early election", at: 4600, state: raft.Follower, term: 4, contact: 4550, heartbeat: 2000, election: 2000, lease: 1500},
		{name: "the timeouts return to normal", at: 13_000, state: raft.Follower, term: 4, heartbeat: 1000, election: 1000},
		{name: "campaigns without a quorum do not count", at: 60_000, state: raft.Candidate, term: 4, heartbeat: 1000, election: 1000},
		{name: "nor does a later single election", at: 61_000, state: raft.Follower, term: 5, heartbeat: 1000, election: 1000},
	} {
		status := raftStatus{step.state, step.term, at(step.contact)}
		if step.disconnect {
			policy.electEarly(status, at(step.at))
		}
		heartbeat, election, lease := policy.timeouts(status, ms(step.stalls), at(step.at))
		got, want := [...]time.Duration{heartbeat, election, lease}, [...]time.Duration{ms(step.heartbeat), ms(step.election), ms(cmp.Or(step.lease, 500))}
		if got != want {
			t.Errorf("%s: timeouts %v, want %v", step.name, got, want)
		}
	}
}
