package paramserver

import (
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

// A peer without a Client tracks its requests itself. A Seat uses such a peer for its single server, and a serverLink
// uses one only to connect.

// begin starts an exchange with one request per partition view.
func (p *peer) begin(x *exchange) {
	for i := range p.views {
		p.views[i].responded = false
	}
	p.reuseMemory()
	p.queuePending(x)
}

// queuePending queues a request for every view that has no response yet.
func (p *peer) queuePending(x *exchange) {
	p.outbox.Clear()
	p.pending = 0
	for i := range p.views {
		s := &p.views[i]
		if s.responded {
			continue
		}
		h := p.header(x.request)
		s.request++
		h.Request, h.Version, h.Partition = s.request, x.version, s.partition
		p.outbox.Add(worker.Request{To: p.server.GetTaskId(), Header: h, Contribution: -1})
		p.pending++
	}
}

// header returns a header with the fence of the assignment, for a frame that is not about a partition.
func (p *peer) header(t wire.Type) wire.Header {
	return wire.Header{Type: t, Fence: training.FenceOf(p.assignment.GetFence()), Lineage: p.assignment.GetLineage()}
}

// find returns the view that a frame belongs to, or nil if the request was already completed or superseded.
func (p *peer) find(h *wire.Header) *partitionView {
	if c := p.client; c != nil { // No lock is needed, because only this peer's goroutine changes the state of its partitions.
		if !c.worker.Expects(h) {
			return nil
		}
		return &c.parts[h.Partition]
	}
	for i := range p.views {
		if s := &p.views[i]; s.partition == h.Partition && s.request == h.Request && !s.responded {
			return s
		}
	}
	return nil
}

// viewOf returns the view that an unsent request belongs to.
func (p *peer) viewOf(r *worker.Request) *partitionView {
	if p.client != nil {
		return &p.client.parts[r.Header.Partition]
	}
	return p.find(&r.Header)
}

// completeRequest records a response whose payload has been read.
func (p *peer) completeRequest(s *partitionView, h *wire.Header) {
	p.pending--
	c := p.client
	if c == nil {
		s.responded = true
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.worker.Next(&worker.Event{Kind: worker.Responded, Header: *h, Marks: s.marks}, &c.out)
}
