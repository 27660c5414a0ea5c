package server

import (
	"slices"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
)

// A primary keeps applying updates until it learns of its successor, so it is usually ahead. With nondeterministic
// updates it could then not become a backup: each planned move would cost a snapshot and temporarily reduce redundancy.
// The successor therefore drains the old stream before it leads, and refuses workers meanwhile (B10).

// mustDrain reports whether this copy, now first on the list, must wait for the end of the former primary's stream.
func (p *Partition) mustDrain(former string) bool {
	follows := p.source != 0 && p.state != nil && !p.needsSnapshot
	return follows && !p.deterministic() && former != p.cfg.Task && slices.Contains(p.copies.Listed, former)
}

// handOver ends the streams of a former primary. It notifies all followers, because any of them may have missed
// assignments and be waiting.
func (p *Partition) handOver(out *Out) {
	if p.deterministic() || p.strict {
		return
	}
	for i := range p.followers {
		p.send(p.followers[i].task, &wire.Header{Type: training.FrameHandOver}, out)
	}
}

// finishHandOver promotes this copy if it was draining the former primary's stream, which has now ended or
// disconnected.
func (p *Partition) finishHandOver(out *Out) error {
	if p.draining == "" {
		return nil
	}
	p.draining, p.source = "", 0
	if err := p.promote(out); err != nil {
		return err
	}
	p.syncFollowers(out)
	p.flushWaiting(out)
	return nil
}
