package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A read is linearizable if a majority of the voters is still in the leader's term after the read has begun (ReadIndex;
// Ongaro 2014, section 6.4). VerifyLeader of hashicorp/raft 1.7.3 does not establish that: it counts non-voters, and
// responses to requests that were sent before the read. A Barrier does, but costs a disk write on a majority. The leader
// therefore sends its own heartbeats (K7).

// readQuorum confirms the reads of one term. Reads are numbered, and a heartbeat confirms all reads that began before it
// was sent. At most one heartbeat is in flight to each voter, so concurrent reads share heartbeats.
type readQuorum struct {
	node *Node
	term uint64

	mu        sync.Mutex // guards the fields below
	lastRead  uint64
	confirmed map[raft.ServerID]uint64 // the last read that each voter has confirmed
	inFlight  map[raft.ServerID]bool
	changed   chan struct{} // closed when a heartbeat ends
}

func newReadQuorum(n *Node, term uint64) *readQuorum {
	return &readQuorum{
		node: n, term: term, confirmed: make(map[raft.ServerID]uint64), inFlight: make(map[raft.ServerID]bool), changed: make(chan struct{}),
	}
}

// VerifyLeader returns nil if the state has every write that was acknowledged before the call. It waits until a majority
// of the voters confirms that the node still leads, or returns raft.ErrNotLeader.
func (n *Node) VerifyLeader(ctx context.Context) error { return n.confirmWith(ctx, n.servers) }

// confirmWith waits until a majority of the voters among servers has accepted a new heartbeat.
func (n *Node) confirmWith(ctx context.Context, servers func() []raft.Server) error {
	q := n.reads.Load()
	if q == nil {
		return raft.ErrNotLeader
	}
	q.mu.Lock()
	q.lastRead++
	read := q.lastRead
	q.mu.Unlock()
	for n.raft.State() == raft.Leader && n.raft.CurrentTerm() == q.term {
		confirmed, changed := q.poll(read, servers())
		if confirmed {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return raft.ErrNotLeader
}

// poll reports whether a majority has confirmed a read. If not, it sends a heartbeat to each idle voter that has yet to
// confirm the read.
func (q *readQuorum) poll(read uint64, servers []raft.Server) (confirmed bool, changed <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	voters := 0
	var missing []raft.Server
	for _, server := range servers {
		if server.Suffrage != raft.Voter {
			continue
		}
		voters++
		if server.ID != raft.ServerID(q.node.cfg.Self.ID) && q.confirmed[server.ID] < read {
			missing = append(missing, server)
		}
	}
	if voters-len(missing) > voters/2 {
		return true, nil
	}
	for _, server := range missing {
		lastRead := q.lastRead
		if !q.inFlight[server.ID] {
			q.inFlight[server.ID] = true
			q.node.Go(func() { q.heartbeat(server, lastRead) })
		}
	}
	return false, q.changed
}

// heartbeat asks a voter to confirm the reads up to lastRead. The request is the one that Raft sends, so followers of
// every release respond without waiting for their disk. A voter in a later term rejects it.
func (q *readQuorum) heartbeat(voter raft.Server, lastRead uint64) {
	transport, self := q.node.transport, raft.ServerID(q.node.cfg.Self.ID)
	address := transport.EncodePeer(self, transport.LocalAddr())
	request := raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self), Addr: address}, Term: q.term,
	}
	var response raft.AppendEntriesResponse
	ok := transport.AppendEntries(voter.ID, voter.Address, &request, &response) == nil && response.Success
	if !ok {
		time.Sleep(RetryInterval) // Otherwise every read would dial a voter that is down.
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if ok {
		q.confirmed[voter.ID] = lastRead
	}
	delete(q.inFlight, voter.ID)
	close(q.changed)
	q.changed = make(chan struct{})
}
