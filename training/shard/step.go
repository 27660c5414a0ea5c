package shard

import (
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/weir-ml/weir/internal/invariant"
)

// Add accepts a contribution and reports whether the step is complete, so that Reduce can follow. A duplicate is
// dropped without an error (C2). ErrMismatch and ErrNotFinite must fail the job; any other error means that the
// contribution is invalid here.
func (p *Partition) Add(c Contribution) (complete bool, err error) {
	if err := p.check(&c); err != nil {
		c.reject()
		return false, fmt.Errorf("partition %d: %w", p.cfg.Partition, err)
	}
	if version := p.current.Version; c.Step > version {
		p.Drop(&c)
		return false, fmt.Errorf("partition %d: received a gradient for step %d, but the latest step is %d: %w", p.cfg.Partition, c.Step+1, version, ErrNotYet)
	}
	if duplicate, err := p.IsDuplicate(c.Step, &c.Name); duplicate {
		p.Drop(&c)
		return false, err
	}
	if !p.cfg.Guard.At(c.Step+1).SkipNonFinite && !p.finite(&c) {
		p.Drop(&c)
		return false, notFinite(&c, p.cfg.Partition)
	}
	// A contributor to step t has pulled version t from every partition, so version t-1 can be retired (P3).
	if p.previous != nil {
		p.old = append(p.old, p.previous)
		p.previous = nil
	}
	i := p.insert(c)
	if p.numLeaves == p.cfg.Replicas {
		return true, nil
	}
	if collapsed, err := p.collapse(c.Subtree); collapsed || err != nil {
		return false, err
	}
	p.copyBorrowed(&p.contributions[i])
	return false, nil
}

// IsDuplicate reports whether Add would drop a contribution to a training step, because the partition has its replicas
// already (C2). The error is ErrMismatch if it differs from the original.
func (p *Partition) IsDuplicate(step uint64, name *Name) (bool, error) {
	switch version := p.current.Version; {
	case step > version:
		return false, nil
	case step == version && !p.reduced:
		first, _ := p.within(Subtree{name.Lo + 1, name.Lo + 1})
		if first == 0 || !p.contributions[first-1].contains(name.Subtree) {
			return false, nil
		}
		return true, p.compare(step, name, p.names)
	}
	if recent := &p.recent[step%comparedSteps]; recent.step == step {
		return true, p.compare(step, name, recent.names)
	}
	return true, nil // The step is too old, or another copy has reduced it.
}

// comparedSteps is the number of steps during which a straggler's contribution is still compared with its stand-in's
// contribution (AS5).
const comparedSteps = 8

// reducedStep has the contributions that a training step has used.
type reducedStep struct {
	step  uint64
	names []Name
}

// Accepted returns the contributions that the step in progress holds, in ascending order. The caller must not modify or
// retain them.
func (p *Partition) Accepted() []Contribution { return p.contributions }

// check validates a contribution against the configuration.
func (p *Partition) check(c *Contribution) error {
	if !c.IsNode(p.cfg.Replicas) {
		return fmt.Errorf("invalid replica range [%d, %d): not a subtree of the reduction tree for %d replicas", c.Lo, c.Hi, p.cfg.Replicas)
	}
	if p.cfg.Reducer == nil && len(c.Gradient) != p.Len() {
		return fmt.Errorf("the gradient has %d values, expected %d", len(c.Gradient), p.Len())
	}
	return p.checkTables(c.Tables)
}

// within returns the range of the accepted contributions that start in s.
func (p *Partition) within(s Subtree) (first, end int) {
	from := func(replica int) int {
		return sort.Search(len(p.contributions), func(i int) bool { return p.contributions[i].Lo >= replica })
	}
	return from(s.Lo), from(s.Hi)
}

// insert accepts a contribution, which replaces the accepted contributions within its subtree (C2), and returns its
// index.
func (p *Partition) insert(c Contribution) int {
	if first, end := p.within(c.Subtree); first < end {
		p.names = slices.DeleteFunc(p.names, func(n Name) bool { return c.contains(n.Subtree) })
	}
	p.names = append(p.names, c.Name)
	return p.replace(c)
}

// replace puts c in the place of the contributions within it, and returns its index.
func (p *Partition) replace(c Contribution) int {
	first, end := p.within(c.Subtree)
	for i := first; i < end; i++ {
		p.numLeaves -= p.contributions[i].numLeaves()
		p.Drop(&p.contributions[i])
	}
	p.numLeaves += c.numLeaves()
	p.contributions = slices.Replace(p.contributions, first, end, c)
	if invariant.Costly {
		p.checkDisjoint()
	}
	return first
}

// checkDisjoint asserts that the step in progress counts each replica once.
func (p *Partition) checkDisjoint() {
	next, leaves := 0, 0
	for i := range p.contributions {
		c := &p.contributions[i]
		invariant.Check(c.Lo >= next, "C2")
		next = c.Hi
		leaves += c.numLeaves()
	}
	invariant.Equal(p.numLeaves, leaves, "C2")
}

// collapse replaces the contributions of the largest complete subtree around s by their sum, if that frees memory (C6).
func (p *Partition) collapse(s Subtree) (collapsed bool, err error) {
	node, parts := p.completeAncestor(s)
	owned := 0
	for i := range parts {
		if parts[i].UsesMemory() {
			owned++
		}
	}
	if owned < 2 || (p.cfg.Reducer != nil && p.cfg.Merger == nil) {
		return false, nil
	}
	sum := p.fold(node)
	if p.cfg.Reducer == nil {
		sum.Gradient = p.Buffer()
		p.adder.addAll(parts, sum.Gradient)
	} else {
		sum.Integers, err = p.mergeIntegers(parts)
		if err != nil {
			return false, err
		}
	}
	if n := len(p.merged); n > 0 { // The last buffer has the rows of sum.
		p.freeTables = append(p.freeTables, p.merged[:n-1]...)
		p.merged = p.merged[:0]
	}
	p.replace(sum)
	return true, nil
}

// completeAncestor returns the largest node that contains the accepted subtree s and lacks no replica, with its
// contributions.
func (p *Partition) completeAncestor(s Subtree) (node Subtree, parts []Contribution) {
	for node = (Subtree{0, p.cfg.Replicas}); ; {
		first, end := p.within(node)
		leaves := 0
		for i := first; i < end; i++ {
			leaves += p.contributions[i].numLeaves()
		}
		if leaves == node.numLeaves() {
			return node, p.contributions[first:end]
		}
		left, right := node.Split()
		node = right
		if left.contains(s) {
			node = left
		}
	}
}

// fold returns the sum of a complete subtree along the fixed tree, without the dense gradient.
func (p *Partition) fold(node Subtree) Contribution {
	sum := Fold(node, p.find, func(left, right Contribution) Contribution {
		left.Tables = p.merge(left.Tables, right.Tables)
		return addTotals(left, right)
	})
	return Contribution{
		Name: Name{Subtree: node, Records: sum.Records, Loss: sum.Loss}, Step: sum.Step, Freeze: sum.Freeze, Tables: sum.Tables, Control: sum.Control,
	}
}

func notFinite(c *Contribution, partition int) error {
	return fmt.Errorf("%v, training step %d, partition %d: %w; the learning rate may be too high, or the data may contain extreme values",
		c.Subtree, c.Step+1, partition, ErrNotFinite)
}

// compare returns ErrMismatch if an accepted contribution has the same subtree as c but different contents.
func (p *Partition) compare(step uint64, c *Name, accepted []Name) error {
	if p.cfg.Nondeterministic {
		return nil
	}
	for _, a := range accepted {
		same := (a.Unhashed || c.Digest == a.Digest) && c.Records == a.Records && math.Float64bits(c.Loss) == math.Float64bits(a.Loss)
		if c.Subtree == a.Subtree && !same {
			mismatch := &MismatchError{Tasks: [2]string{a.Source, c.Source}, Digests: [2]uint64{a.Digest, c.Digest}}
			return fmt.Errorf("%v, training step %d, partition %d: %w", c.Subtree, step+1, p.cfg.Partition, mismatch)
		}
	}
	return nil
}

// Reduce returns the update of a complete step, summed along the fixed tree. The dense gradient is summed later; see
// Update.Gradient. Apply releases the contributions' memory.
func (p *Partition) Reduce() Update {
	invariant.Equal(p.numLeaves, p.cfg.Replicas, "P1")
	sum := p.fold(Subtree{0, p.cfg.Replicas})
	slices.SortFunc(p.names, func(a, b Name) int { return a.Lo - b.Lo })
	recent := &p.recent[p.current.Version%comparedSteps]
	recent.step = p.current.Version
	recent.names, p.names = p.names, recent.names[:0]
	p.reduced = true
	return Update{
		Version: p.current.Version + 1, Tables: sum.Tables, Records: sum.Records, Loss: sum.Loss, Control: sum.Control, Freeze: sum.Freeze,
		Contributions: recent.names,
	}
}

// resetStep releases the contributions and buffers of the step in progress.
func (p *Partition) resetStep() {
	for i := range p.contributions {
		p.Drop(&p.contributions[i])
	}
	if p.sum != nil {
		p.Recycle(p.sum)
		p.sum = nil
	}
	p.freeTables = append(p.freeTables, p.merged...)
	p.merged = p.merged[:0]
	clear(p.contributions)
	p.contributions = p.contributions[:0]
	p.names = p.names[:0]
	p.numLeaves = 0
	p.reduced = false
}

// ReturnGradients replaces the gradients that the step in progress has borrowed from a task with copies, so that the task
// can reuse its memory (W3). It does nothing if the copies could exceed the two gradients that every server has memory for.
func (p *Partition) ReturnGradients(task string) {
	if len(p.contributions) > 2 {
		return
	}
	for i := range p.contributions {
		c := &p.contributions[i]
		if release := c.Release; release != nil && c.Source == task {
			c.Release = nil
			c.Borrowed = false
			c.Gradient = append(p.Buffer()[:0], c.Gradient...)
			release()
		}
	}
}

// Abandon drops the step in progress, when another copy takes over.
func (p *Partition) Abandon() {
	if len(p.contributions) > 0 || p.reduced {
		p.resetStep()
	}
}

// Settle sets an update's global squared norm, which the Guard needs. ErrNotFinite must fail the job.
func (p *Partition) Settle(u *Update, norm float64) error {
	u.Norm = norm
	return p.cfg.Guard.At(u.Version).check(u.Version, norm)
}

// Missing returns the replicas that have not contributed to a training step, in ascending order. It returns nil unless
// the step is in progress.
func (p *Partition) Missing(step uint64) []uint32 {
	if step != p.current.Version || p.reduced || p.cfg.Async {
		return nil
	}
	var missing []uint32
	for r := range p.cfg.Replicas {
		in := func(c Contribution) bool { return c.contains(Subtree{r, r + 1}) }
		if !slices.ContainsFunc(p.contributions, in) {
			missing = append(missing, uint32(r))
		}
	}
	return missing
}

// find returns the contribution for exactly s.
func (p *Partition) find(s Subtree) (Contribution, bool) {
	if i, end := p.within(s); i < end && p.contributions[i].Subtree == s {
		return p.contributions[i], true
	}
	return Contribution{}, false
}
