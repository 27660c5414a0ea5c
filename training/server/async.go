package server

import (
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// pushAsync applies a gradient immediately (M1). Followers receive the same gradients in the same order.
func (p *Partition) pushAsync(c shard.Contribution, out *Out) error {
	if !p.state.Accepts(&c) {
		_, _, err := p.state.Push(c) // The push is a duplicate or invalid; Push determines which.
		return err
	}
	workCounts := p.countWork([]shard.Name{c.Name})
	if len(p.followers) > 0 {
		h := wire.Header{
			Version: p.state.Updates() + uint64(c.Hi-c.Lo), Request: c.Step, Lo: uint32(c.Lo), Hi: uint32(c.Hi), Records: uint32(c.Records), Loss: c.Loss,
		}
		if c.Freeze {
			h.Flags = training.FlagFreeze
		}
		p.broadcastControl(h.Version, c.Control, out)
		p.broadcastRows(h.Version, c.Tables, out)
		p.broadcastSum(h.Version, 0, c.Gradient, out)
		p.frame = h
		p.broadcastUpdate(shard.NormTerm{}, 0, workCounts, out)
	}
	p.originFence = p.copies.Fence.Index
	return p.applyAsync(c, out)
}

// applyAsync applies a contribution, on the primary or on a follower.
func (p *Partition) applyAsync(c shard.Contribution, out *Out) error {
	if c.Freeze && c.Lo == 0 {
		p.checkpointAt = c.Step + 1
	}
	_, newVersion, err := p.state.Push(c)
	if err != nil {
		return err
	}
	if newVersion {
		p.recordPoint(shard.NormTerm{})
		if p.Leads() && p.state.Version() == p.checkpointAt {
			p.freeze(out) // All replicas have reached the version. The marks record which ones are ahead.
		}
	}
	p.flushWaiting(out)
	return nil
}

// checkpointLast schedules a checkpoint of the final version. A push cannot request it, because after a rollback
// replica 0 may have no steps left.
func (p *Partition) checkpointLast(version uint64, out *Out) {
	switch {
	case !p.async() || (p.frozen != nil && p.frozen.Version == version):
	case p.state.Version() == version:
		p.freeze(out)
	default:
		p.checkpointAt = version
	}
}
