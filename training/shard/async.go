package shard

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/invariant"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/training/optim"
)

// In ssp and async, replicas do not wait for each other: each push is applied on arrival as a separate update. The
// partition tracks exactly which steps it contains (M1), with one mark per replica that counts the applied steps and
// advances atomically with the values. The version is the lowest mark, so it includes all earlier steps and possibly
// some later ones.

// ErrPartlyApplied reports that a step was already applied for only some replicas of a contribution, for example by a
// delayed push from their previous worker.
var ErrPartlyApplied = errors.New("the update was already applied for some of these replicas, but not for all")

// Push applies the contribution of a subtree of replicas, and reports whether that produced a new version. A duplicate
// step is dropped without an error. A step that would leave a gap is an error.
func (p *Partition) Push(c Contribution) (applied, newVersion bool, err error) {
	if err := p.check(&c); err != nil {
		c.reject()
		return false, false, fmt.Errorf("partition %d: %w", p.cfg.Partition, err)
	}
	defer p.Drop(&c)
	marks := p.marks[c.Lo:c.Hi]
	lowest, highest := slices.Min(marks), slices.Max(marks)
	switch {
	case c.Step < lowest:
		return false, false, nil
	case c.Step == lowest && lowest != highest:
		return false, false, fmt.Errorf("partition %d: training step %d of %v: %w", p.cfg.Partition, c.Step+1, c.Subtree, ErrPartlyApplied)
	case c.Step > lowest:
		return false, false, fmt.Errorf("partition %d: received training step %d of %v, but expected a step between %d and %d",
			p.cfg.Partition, c.Step+1, c.Subtree, lowest+1, highest+1)
	case !p.finite(&c):
		return false, false, notFinite(&c, p.cfg.Partition)
	}
	invariant.Check(lowest == c.Step && highest == c.Step, "M1")
	if err := p.update(&c); err != nil {
		return false, false, err
	}
	for i := range marks {
		marks[i]++
	}
	p.partial.Records += c.Records
	p.partial.Loss += c.Loss
	if version := slices.Min(p.marks); version > p.current.Version {
		p.current.Version = version
		p.current.Records = p.partial.Records
		p.current.Loss = p.partial.Loss
		p.partial = Totals{}
		p.expireRows(version)
		return true, true, nil
	}
	return true, false, nil
}

// Accepts reports whether c is valid and is the next step of all its replicas.
func (p *Partition) Accepts(c *Contribution) bool {
	if p.check(c) != nil {
		return false
	}
	marks := p.marks[c.Lo:c.Hi]
	return c.Step == slices.Min(marks) && c.Step == slices.Max(marks)
}

// Updates returns the number of applied steps, summed over all replicas.
func (p *Partition) Updates() uint64 { return p.updates }

// update applies the mean gradient of a contribution. It works in place, or copies the values first if they are being
// read.
func (p *Partition) update(c *Contribution) error {
	p.updates += uint64(c.numLeaves())
	if p.current.numReaders > 0 {
		next := p.allocValues()
		next.Version = p.current.Version
		next.Records = p.current.Records
		next.Loss = p.current.Loss
		copy(next.Data, p.current.Data)
		p.old = append(p.old, p.current)
		p.current = next
	}
	scale := float32(0)
	if c.Records > 0 {
		scale = 1 / float32(c.Records)
		p.updateDense(c, scale)
		p.tensors.Count(c.Control, p.cfg.First, p.cfg.End, uint64(c.numLeaves()), false)
	}
	for i, table := range p.tables {
		table.Optimizer = table.Optimizer.Several(c.numLeaves())
		if table.Spec.ExpireAfter > 0 {
			c.Tables[i].ids = nil // A row may have expired since the worker read it, so its cached ID is unsafe.
		}
	}
	return p.applyTables(c.Step+1, p.updates, c.Tables, scale)
}

// updateDense updates the parameters block by block. It does not modify a borrowed gradient, because the worker resends
// the same memory if this copy is lost (W3).
func (p *Partition) updateDense(c *Contribution, scale float32) {
	optimizer := p.cfg.Optimizer.Several(c.numLeaves())
	numTrainable := p.Len() - p.cfg.Averages
	for first, end := 0, 0; first < p.Len(); first = end {
		end = min(first+blockValues, p.Len())
		if first < numTrainable {
			end = min(end, numTrainable)
		}
		gradient := c.Gradient[first:end]
		if c.Borrowed {
			gradient = append(p.adder.block(0, end-first)[:0], gradient...)
		}
		invariant.Check(!c.Borrowed || &gradient[0] != &c.Gradient[first], "W3")
		kernel.Scale(scale, gradient)
		if first < numTrainable {
			p.tensors.Update(optimizer, c.Control, 0, p.updates, p.cfg.First+first, p.current.Data[first:end], p.changeState(first, end), gradient)
		} else {
			optim.UpdateAverages(p.current.Data[first:end], gradient)
		}
	}
}

// Newest returns the latest values, which the caller must Release.
func (p *Partition) Newest() *Values {
	latest := p.latest()
	latest.numReaders++
	return latest
}

// Marks returns the number of applied steps per replica, or nil unless Config.Async is set. The partition owns the
// slice, and the next Push modifies it.
func (p *Partition) Marks() []uint64 { return p.marks }

// setMarks initializes the marks from a state. An initial state has none.
func (p *Partition) setMarks(s *State) error {
	if !p.cfg.Async {
		return nil
	}
	p.marks = s.Marks
	if p.marks == nil && s.Version == 0 {
		p.marks = make([]uint64, p.cfg.Replicas)
	}
	if len(p.marks) != p.cfg.Replicas || slices.Min(p.marks) != s.Version {
		return fmt.Errorf("partition %d: the step counters (%d replicas) do not match the partition's state (step %d, %d replicas)",
			p.cfg.Partition, len(p.marks), s.Version, p.cfg.Replicas)
	}
	for _, mark := range p.marks {
		p.updates += mark
	}
	return nil
}
