package shard

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/training/optim"
)

// In the modes ssp and async replicas do not wait for each other: what a worker sends is an update of its own, applied when it
// arrives. What is exact is which of them are in (rule M1): a mark for each replica says how many of its training steps are, and
// moves together with the values. The version of a partition is then the lowest mark, so all updates before it are there, and
// some later ones may be.

// ErrPartlyIn says that a step is in for some replicas of a contribution and not for others. The worker that carried them before may have sent it late.
var ErrPartlyIn = errors.New("the update was already applied for some of these replicas, but not for all")

// Push applies the contribution of a subtree of replicas. It reports whether that made a new version. A step that is in already
// is dropped without an error; one that would leave a gap makes no sense here.
func (p *Partition) Push(c Contribution) (applied, newVersion bool, err error) {
	if err := p.check(&c); err != nil {
		c.refuse()
		return false, false, fmt.Errorf("partition %d: %w", p.cfg.Partition, err)
	}
	defer p.Drop(&c)
	marks := p.marks[c.Lo:c.Hi]
	lowest, highest := slices.Min(marks), slices.Max(marks)
	switch {
	case c.Step < lowest && !planted.Is(planted.CountsTwice):
		return false, false, nil
	case c.Step == lowest && lowest != highest && !planted.Is(planted.CountsTwice):
		return false, false, fmt.Errorf("partition %d: training step %d of %v: %w", p.cfg.Partition, c.Step, c.Subtree, ErrPartlyIn)
	case c.Step > lowest:
		return false, false, fmt.Errorf("partition %d: received training step %d of %v, but expected a step between %d and %d", p.cfg.Partition, c.Step, c.Subtree, lowest, highest)
	case !p.finite(&c):
		return false, false, notFinite(&c, p.cfg.Partition)
	}
	if err := p.update(&c); err != nil {
		return false, false, err
	}
	for i := range marks {
		marks[i]++
	}
	p.begun.Records += c.Records
	p.begun.Loss += c.Loss
	if version := slices.Min(p.marks); version > p.current.Version {
		p.current.Version, p.current.Records, p.current.Loss = version, p.begun.Records, p.begun.Loss
		p.begun = Learned{}
		p.expireRows(version)
		return true, true, nil
	}
	return true, false, nil
}

// Takes reports whether a contribution would be applied by Push: its step is the next one of all its replicas.
func (p *Partition) Takes(c *Contribution) bool {
	if p.check(c) != nil {
		return false
	}
	marks := p.marks[c.Lo:c.Hi]
	return c.Step == slices.Min(marks) && c.Step == slices.Max(marks)
}

// Updates is the number of contributions in the newest values, those of each replica counted by themselves.
func (p *Partition) Updates() uint64 { return p.updates }

// update changes the values by the mean gradient of a contribution: in place, unless somebody reads them.
func (p *Partition) update(c *Contribution) error {
	p.updates += uint64(c.leaves())
	if p.current.readers > 0 {
		next := p.room()
		next.Version, next.Records, next.Loss = p.current.Version, p.current.Records, p.current.Loss
		copy(next.Data, p.current.Data)
		p.old, p.current = append(p.old, p.current), next
	}
	scale := float32(0)
	if c.Records > 0 {
		scale = 1 / float32(c.Records)
		p.updateDense(c, scale)
		p.tensors.Count(c.Control, p.cfg.First, p.cfg.End, uint64(c.leaves()), false)
	}
	for i, table := range p.tables {
		table.Optimizer = table.Optimizer.Several(c.leaves())
		if table.Spec.ExpireAfter > 0 {
			c.Tables[i].places = nil // A row may have gone since its worker read it.
		}
	}
	return p.applyTables(c.Step+1, p.updates, c.Tables, scale)
}

// updateDense updates the parameters piece by piece. What was lent stays as it is: if this copy is lost, another one gets the same memory (W3).
func (p *Partition) updateDense(c *Contribution, scale float32) {
	optimizer := p.cfg.Optimizer.Several(c.leaves())
	trained := p.Len() - p.cfg.Averages
	for first, end := 0, 0; first < p.Len(); first = end {
		end = min(first+blockValues, p.Len())
		if first < trained {
			end = min(end, trained)
		}
		gradient := c.Gradient[first:end]
		if c.Lent && !planted.Is(planted.ScalesLent) {
			gradient = append(p.adder.block(0, end-first)[:0], gradient...)
		}
		kernel.Scale(scale, gradient)
		if first < trained {
			p.tensors.Update(optimizer, c.Control, 0, p.updates, p.cfg.First+first, p.current.Data[first:end], p.changeState(first, end), gradient)
		} else {
			optim.UpdateAverages(p.current.Data[first:end], gradient)
		}
	}
}

// Newest lends the newest values until Release.
func (p *Partition) Newest() *Values {
	p.current.readers++
	return p.current
}

// Marks says how many training steps of each replica are in the newest values. It is nil unless Config.Async is set, belongs to
// the partition and changes with the next Push.
func (p *Partition) Marks() []uint64 { return p.marks }

// setMarks begins with those of a state; one that was never saved has none.
func (p *Partition) setMarks(s *State) error {
	if !p.cfg.Async {
		return nil
	}
	p.marks = s.Marks
	if p.marks == nil && s.Version == 0 {
		p.marks = make([]uint64, p.cfg.Replicas)
	}
	if len(p.marks) != p.cfg.Replicas || slices.Min(p.marks) != s.Version {
		return fmt.Errorf("partition %d: the step counters (%d replicas) do not match the partition's state (step %d, %d replicas)", p.cfg.Partition, len(p.marks), s.Version, p.cfg.Replicas)
	}
	for _, mark := range p.marks {
		p.updates += mark
	}
	return nil
}
