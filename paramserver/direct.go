package paramserver

import (
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/worker"
)

// The peer of a Seat has no client: it speaks with one server, and keeps track of its requests itself. A sibling uses a peer only to connect.

// begin prepares an exchange: a request for each of the peer's slices.
func (p *peer) begin(x *exchange) {
	for i := range p.slices {
		p.slices[i].answered = false
	}
	p.prepare(x)
}

// prepare asks for every slice that has no answer.
func (p *peer) prepare(x *exchange) {
	p.todo, p.unanswered = p.todo[:0], 0
	for i := range p.slices {
		s := &p.slices[i]
		if s.answered {
			continue
		}
		h := p.header(x.request)
		s.request++
		h.Request, h.Version, h.Partition = s.request, x.version, s.partition
		p.todo = append(p.todo, worker.Request{To: p.server.GetTaskId(), Header: h, Contribution: -1})
		p.unanswered++
	}
}

// header begins a frame that concerns no partition.
func (p *peer) header(t wire.Type) wire.Header {
	return wire.Header{Type: t, Fence: training.FenceOf(p.assignment.GetFence()), Lineage: p.assignment.GetLineage()}
}

// find returns what a frame is about, unless that has been answered, or asked again: then the frame is late.
func (p *peer) find(h *wire.Header) *slice {
	if c := p.client; c != nil { // What the worker knows of a partition changes only by whoever speaks about it.
		if !c.worker.Expects(h) {
			return nil
		}
		return &c.parts[h.Partition]
	}
	for i := range p.slices {
		if s := &p.slices[i]; s.partition == h.Partition && s.request == h.Request && !s.answered {
			return s
		}
	}
	return nil
}

// note takes an answer whose payload is in its place.
func (p *peer) note(s *slice, h *wire.Header) {
	p.unanswered--
	c := p.client
	if c == nil {
		s.answered = true
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.worker.Next(&worker.Event{Kind: worker.Answered, Header: *h, Marks: s.marks}, &c.out)
}
