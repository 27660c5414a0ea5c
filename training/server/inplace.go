package server

import (
	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/training/shard"
)

// IsExclusive reports whether StepInPlace can take the step that reads a version: this is the only copy, and it has
// received no part of that step (HP3).
func (p *Partition) IsExclusive(version uint64) bool {
	isPlain := !p.async() && !p.format.Rounds() && p.cfg.Shard.Reducer == nil
	return isPlain && p.Leads() && p.state != nil && len(p.followers) == 0 && len(p.unapplied) == 0 && p.state.IsIdle(version)
}

// StepInPlace replaces the pushes of all replicas; see shard.Partition.AddAll. The version that they read is gone at once,
// so no other call may come between those for the first and the last partition. If the update needs the global norm, it
// ends with Settle, as after a push.
func (p *Partition) StepInPlace(all []shard.Contribution, place *shard.InPlace, out *Out) error {
	invariant.Check(p.IsExclusive(all[0].Step), "HP3")
	p.preview.void()
	if err := p.state.AddAll(all); err != nil {
		return err
	}
	u := p.state.Reduce()
	u.InPlace = place
	if place.Resident != nil {
		p.state.SumResident(&u, place.Resident)
	}
	return p.complete(&u, out)
}
