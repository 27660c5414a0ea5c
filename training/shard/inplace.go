package shard

import (
	"fmt"

	"github.com/weir-ml/weir/internal/invariant"
)

// A partition in the process of the job's only worker takes a whole step at once, and updates the worker's vector in
// place (HP3). That vector then is the latest version. A reader gets a copy, which is made on demand, so it never sees
// the vector change.

// InPlace tells Apply to update the caller's memory.
type InPlace struct {
	// Values must equal the latest version. The partition keeps using them, and the caller must not change them, until
	// Reclaim. The version that they held can no longer be read.
	Values []float32
	// Resident is nil unless the row gradients are for a table that LoadResident has loaded. It has one entry for each replica.
	Resident []ResidentGradient
	// Split calls do for every part, possibly concurrently, and returns when all calls have. Parts is the number of threads
	// that it can use. Both are optional.
	Split func(parts int, do func(part int))
	Parts int
}

// IsIdle reports whether the latest version is the given one, and no contribution to the next has arrived.
func (p *Partition) IsIdle(version uint64) bool {
	return p.current.Version == version && len(p.contributions) == 0 && !p.reduced
}

// AddAll is Add for the contributions of all replicas, in ascending order, to an idle partition. Reduce can follow. The
// caller must have found them finite. Their memory stays the caller's, and Apply may overwrite their rows.
func (p *Partition) AddAll(all []Contribution) error {
	invariant.Check(p.IsIdle(all[0].Step), "HP3")
	for i := range all {
		if err := p.check(&all[i]); err != nil {
			return fmt.Errorf("partition %d: %w", p.cfg.Partition, err)
		}
	}
	for _, c := range all {
		c.Borrowed, c.isDirect, c.Unhashed = true, true, true
		p.contributions, p.names = append(p.contributions, c), append(p.names, c.Name)
		p.numLeaves += c.numLeaves()
	}
	if invariant.Costly {
		p.checkDisjoint()
	}
	return nil
}

// Reclaim ends the use of InPlace.Values, if there is any.
func (p *Partition) Reclaim() {
	if p.isLent {
		p.current, p.readable, p.isLent = p.latest(), nil, false
	}
}

// latest returns the latest version in memory that no update changes.
func (p *Partition) latest() *Values {
	if !p.isLent {
		return p.current
	}
	if p.readable == nil {
		p.readable = p.allocValues()
		data := p.readable.Data
		copy(data, p.current.Data)
		*p.readable = *p.current
		p.readable.Data = data
	}
	return p.readable
}

// borrow makes values the latest version, and retires all that can be read. It returns the next version, which is the same
// memory.
func (p *Partition) borrow(values []float32) *Values {
	invariant.Check(!p.cfg.Format().Rounds() && len(values) == p.Len(), "HP3")
	if invariant.Costly {
		invariant.Equal(Checksum(values), Checksum(p.current.Data), "HP3")
	}
	if !p.isLent {
		p.readable, p.current, p.isLent = p.current, &Values{Version: p.current.Version}, true
	}
	for _, v := range [...]*Values{p.previous, p.readable} {
		if v != nil {
			p.old = append(p.old, v)
		}
	}
	p.previous, p.readable, p.current.Data = nil, nil, values
	return p.current
}

// View makes g refer to the rows [first, end) of all. names is nil, or has been used to read exactly those rows.
func (g *RowGradients) View(all *RowGradients, first, end, dimension int, names *Names) {
	*g = RowGradients{Keys: all.Keys[first:end:end], Counts: all.Counts[first:end:end], Values: all.Values[first*dimension : end*dimension : end*dimension]}
	if names != nil {
		g.ids = names.ids
	}
}
