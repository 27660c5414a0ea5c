package consensus

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// hashicorp/raft 1.7.3 handles heartbeats concurrently with its main loop, so that they do not wait for the disk. But a
// heartbeat can change the term and the role. A deposed leader may then append an entry with its successor's term, and
// the logs diverge (https://github.com/hashicorp/raft/issues/695). Only the main loop may therefore handle heartbeats.
// The transport responds for it whenever the response follows from the current term alone (K8).

// serialTransport is a transport that passes every request to Raft's main loop.
type serialTransport struct {
	bufferedTransport
	requests chan raft.RPC
	// acknowledged holds a heartbeat that already has a response. Raft still needs it to reset its election timer.
	acknowledged chan raft.RPC
	// announcedTerm is the term of the last heartbeat that was ahead of the main loop.
	announcedTerm atomic.Uint64
	closed        chan struct{}
	closeOnce     sync.Once
}

func newSerialTransport(inner bufferedTransport) *serialTransport {
	t := &serialTransport{bufferedTransport: inner, requests: make(chan raft.RPC), acknowledged: make(chan raft.RPC, 1), closed: make(chan struct{})}
	go t.forward() // exits on Close
	return t
}

func (t *serialTransport) forward() {
	for {
		select {
		case rpc := <-t.bufferedTransport.Consumer():
			t.deliver(rpc)
		case rpc := <-t.acknowledged:
			t.deliver(rpc)
		case <-t.closed:
			return
		}
	}
}

func (t *serialTransport) deliver(rpc raft.RPC) {
	select {
	case t.requests <- rpc:
	case <-t.closed:
	}
}

// respondToHeartbeats makes the transport respond at once to heartbeats, unless they start a new term.
func (t *serialTransport) respondToHeartbeats(currentTerm func() uint64) {
	t.bufferedTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		term := currentTerm()
		heartbeat := rpc.Command.(*raft.AppendEntriesRequest)
		if heartbeat.Term > term {
			t.announcedTerm.Store(heartbeat.Term)
			t.deliver(rpc)
			return
		}
		isCurrent := heartbeat.Term == term
		rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term, Success: isCurrent}, nil)
		if isCurrent {
			select {
			case t.acknowledged <- raft.RPC{Command: heartbeat, RespChan: make(chan raft.RPCResponse, 1)}:
			default: // The heartbeat that is waiting will reset the timer.
			}
		}
	})
}

// SetHeartbeatHandler implements raft.Transport, which permits ignoring the handler.
func (*serialTransport) SetHeartbeatHandler(func(raft.RPC)) {}

// Consumer implements raft.Transport.
func (t *serialTransport) Consumer() <-chan raft.RPC { return t.requests }

// Close implements raft.WithClose.
func (t *serialTransport) Close() error {
	t.closeOnce.Do(func() { close(t.closed) })
	return t.bufferedTransport.Close()
}
