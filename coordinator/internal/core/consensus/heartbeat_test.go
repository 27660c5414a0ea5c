package consensus

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// receiveHeartbeat sends the member a heartbeat over the network, and reports whether it was accepted.
func (m *raftMember) receiveHeartbeat(t *testing.T, term uint64) bool {
	t.Helper()
	request := raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("other"), Addr: []byte("other")}, Term: term,
	}
	var response raft.AppendEntriesResponse
	if err := m.transport.AppendEntries(raft.ServerID(m.cfg.Self.ID), m.transport.LocalAddr(), &request, &response); err != nil {
		t.Fatal(err)
	}
	return response.Success
}

func TestDeposedLeaderAppendsNothingInItsSuccessorsTerm(t *testing.T) {
	withRaftGroup(t, func(t *testing.T, _ *raftGroup, leader *raftMember) {
		synctest.Wait() // The main loop now waits for a proposal.
		term, last := leader.raft.CurrentTerm(), leader.raft.LastIndex()
		if !leader.receiveHeartbeat(t, term+1) {
			t.Fatal("a heartbeat of the next term was rejected")
		}
		if err := leader.Barrier(t.Context()); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("a proposal after the heartbeat: got %v, want ErrNotLeader", err)
		}
		var entry raft.Log
		if leader.disk.GetLog(last+1, &entry) == nil {
			t.Errorf("the leader of term %d appended an entry with term %d", term, entry.Term)
		}
		if leader.receiveHeartbeat(t, term) {
			t.Error("a heartbeat of the previous term was accepted")
		}
	})
}
