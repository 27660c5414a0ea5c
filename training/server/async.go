package server

import (
	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// pushAsync applies the gradient of a worker's replicas at once (M1). Whoever follows gets the same gradients in the same order.
func (p *Partition) pushAsync(c shard.Contribution, out *Out) error {
	if !p.state.Takes(&c) && !planted.Is(planted.CountsTwice) {
		_, _, err := p.state.Push(c) // It is in already, or makes no sense.
		return err
	}
	work := p.countWork([]shard.Name{c.Name})
	if len(p.followers) > 0 {
		h := wire.Header{
			Version: p.state.Updates() + uint64(c.Hi-c.Lo), Request: c.Step, Lo: uint32(c.Lo), Hi: uint32(c.Hi), Records: uint32(c.Records), Loss: c.Loss,
		}
		if c.Freeze {
			h.Flags = training.FlagFreeze
		}
		p.announceControl(h.Version, c.Control, out)
		p.announceRows(h.Version, c.Tables, out)
		p.announceSum(h.Version, 0, c.Gradient, out)
		p.frame = h
		p.announceUpdate(0, 0, work, out)
	}
	p.origin = p.copies.Fence.Index
	return p.applyAsync(c, out)
}

// applyAsync is the same for the primary and for those who follow.
func (p *Partition) applyAsync(c shard.Contribution, out *Out) error {
	if c.Freeze && c.Lo == 0 {
		p.wish = c.Step + 1
	}
	_, newVersion, err := p.state.Push(c)
	if err != nil {
		return err
	}
	if newVersion {
		p.note()
		if p.Leads() && p.state.Version() == p.wish {
			p.freeze(out) // All replicas have reached it, some may be ahead; their marks say how far.
		}
	}
	p.release(out)
	return nil
}

// keepLast sees to a checkpoint of the last version. No push can carry that wish: after a restore the replica that would send it may have made
// all its steps already.
func (p *Partition) keepLast(version uint64, out *Out) {
	switch {
	case !p.async() || p.frozen != nil && p.frozen.Version == version:
	case p.state.Version() == version:
		p.freeze(out)
	default:
		p.wish = version
	}
}
