package server

import (
	"slices"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
)

// A primary goes on until it hears that it has a successor, so it is usually ahead of that one. Where updates do not repeat it could not follow then: each
// planned move would cost a snapshot, and leave the partition with a copy less meanwhile. So the successor reads the stream to its end before it leads
// (B10). It refuses workers for that moment.

// awaits reports whether this copy, the first of the list by now, lets the former primary end its stream.
func (p *Partition) awaits(former string) bool {
	follows := p.source != 0 && p.state != nil && !p.unfit
	return follows && !p.repeats() && former != p.cfg.Task && slices.Contains(p.copies.Listed, former)
}

// handOver ends the streams of a primary. All followers hear it, since each may have missed assignments in between.
func (p *Partition) handOver(out *Out) {
	if p.repeats() || p.strict {
		return
	}
	for i := range p.followers {
		p.send(p.followers[i].task, &wire.Header{Type: training.FrameHandOver}, out)
	}
}

// succeed begins to lead if this copy has waited for the end of a stream: that has come, or its connection has ended.
func (p *Partition) succeed(out *Out) error {
	if p.awaited == "" {
		return nil
	}
	p.awaited, p.source = "", 0
	if err := p.promote(out); err != nil {
		return err
	}
	p.lead(out)
	p.release(out)
	return nil
}
