package shard

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/model/sparse"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/optim"
)

// blockValues is the number of parameters that are updated together. Their gradients, values and state fit in the CPU
// cache, so each passes through memory only once. The norm is summed over the same blocks.
const blockValues = normBlock

// Sum computes u.Gradient for the update that Reduce has just returned.
func (p *Partition) Sum(u *Update) {
	u.Gradient = p.Buffer()
	p.sum = u.Gradient
	p.adder.addAll(p.contributions, u.Gradient)
	p.adder.Format.Round(u.Gradient, 0)
}

// Retain keeps the update that Reduce has just returned valid until a later Apply. It calls Sum, unless the contributions
// stay available and are so few that adding them twice moves less memory than storing their sum.
func (p *Partition) Retain(u *Update) {
	isTemporary := func(c Contribution) bool { return c.Borrowed && c.Release == nil }
	if len(p.contributions) > 2 || p.adder.Format.Rounds() || slices.ContainsFunc(p.contributions, isTemporary) {
		p.Sum(u)
	}
}

// advance sets the values of next to the current parameters with the update applied.
func (p *Partition) advance(u *Update, next *Values, scale float32) {
	current, format, numTrainable := p.current.Data, p.cfg.Format(), p.Len()-p.cfg.Averages
	isWritten := u.Control != nil && len(u.Control.Writes) > 0
	if isWritten {
		current = p.write(next.Data, u.Control.Writes)
	}
	if scale == 0 {
		copy(next.Data, current)
		if u.Control != nil && u.Control.Summed.Count > 0 {
			p.advanceAverages(u, next, current, true)
		}
		return
	}
	if format.Rounds() {
		next.Change = sparse.Resize(next.Change, format.Bytes(0, p.Len()))
	}
	for first, end := 0, 0; first < numTrainable; first = end {
		end = min(first+blockValues, numTrainable)
		gradient := p.gradient(u, first, end)
		if u.OnBlock != nil {
			u.OnBlock(first, gradient)
		}
		if u.Measure {
			p.squaredNorm += sumSquares(gradient)
		}
		kernel.Scale(scale, gradient)
		if !isWritten {
			kernel.Copy(next.Data[first:end], current[first:end])
		}
		p.updateBlock(u, first, next.Data[first:end], p.changeState(first, end), gradient, next.ChangeOf(format, first, end))
	}
	p.advanceAverages(u, next, current, false)
	if isWritten && u.Control.Writes[0].First < numTrainable { // The change is relative to written values, which workers do not have.
		next.Change = next.Change[:0]
	}
}

// advanceAverages is the part of advance for the running averages. A skipped step changes only the summed values.
func (p *Partition) advanceAverages(u *Update, next *Values, current []float32, isSkipped bool) {
	format := p.cfg.Format()
	for first, end := p.Len()-p.cfg.Averages, 0; first < p.Len(); first = end {
		end = min(first+blockValues, p.Len())
		values, distances := next.Data[first:end], p.gradient(u, first, end)
		if u.OnBlock != nil {
			u.OnBlock(first, distances)
		}
		var summed optim.Range
		if u.Control != nil {
			summed = u.Control.Summed.Within(first, end)
		}
		copy(values, current[first:end])
		copy(values[summed.First:][:summed.Count], distances[summed.First:])
		if isSkipped {
			continue
		}
		for _, part := range [2][2]int{{0, summed.First}, {summed.First + summed.Count, len(values)}} {
			kernel.Scale(1/float32(u.Records), distances[part[0]:part[1]])
			optim.UpdateAverages(values[part[0]:part[1]], distances[part[0]:part[1]])
		}
		if format.Rounds() {
			format.Encode(next.ChangeOf(format, first, end), values, first)
		}
	}
}

// ChangeOf returns the part of Change for the values [first, end), or nil if there is none.
func (v *Values) ChangeOf(format codec.Format, first, end int) []byte {
	if len(v.Change) == 0 {
		return nil
	}
	return v.Change[format.Bytes(0, first):format.Bytes(0, end)]
}

// write sets next to the current parameters with some of them replaced, and returns it.
func (p *Partition) write(next []float32, writes []optim.Write) []float32 {
	copy(next, p.current.Data)
	for _, w := range writes {
		copy(next[w.First:], w.Values)
		for first, end := w.First, w.First+len(w.Values); first < end && p.cfg.Precision != codec.Bits32; {
			block := first / blockValues * blockValues
			to := min(block+blockValues, end)
			clear(p.changeState(block, to)[len(p.state)-1][first-block:]) // Their residuals are obsolete.
			first = to
		}
	}
	return next
}

// updateBlock runs the optimizer on values at offset first. It overwrites gradient. If the partition rounds, the
// optimizer updates the exact values, which are values plus their residuals. The difference between the result and values
// is then rounded, encoded in change, and added to values (P10).
func (p *Partition) updateBlock(u *Update, first int, values []float32, state [][]float32, gradient []float32, change []byte) {
	if change == nil {
		p.tensors.Update(p.cfg.Optimizer, u.Control, 0, u.Version, p.cfg.First+first, values, state, gradient)
		return
	}
	format := p.cfg.Format()
	exact := state[len(state)-1]
	difference := gradient
	kernel.Add(exact, values)
	p.tensors.Update(p.cfg.Optimizer, u.Control, 0, u.Version, p.cfg.First+first, exact, state[:len(state)-1], gradient)
	copy(difference, exact)
	kernel.Axpy(-1, values, difference)
	format.Encode(change, difference, first)
	format.Advance(values, values, change, first)
	kernel.Axpy(-1, values, exact) // exact now holds the residuals again.
}

func (p *Partition) numBlocks() int { return (p.Len() + blockValues - 1) / blockValues }

// cutBlocks splits a slot of optimizer state into blocks.
func cutBlocks(slot []float32) [][]float32 { return slices.Collect(slices.Chunk(slot, blockValues)) }

// changeState returns the writable optimizer state for the values [first, end) of one block, valid until the next call.
// If a snapshot still needs the block, the snapshot keeps the old memory and the live state moves. That is cheaper than
// copying the other way, because the update writes the live block anyway.
func (p *Partition) changeState(first, end int) [][]float32 {
	block := first / blockValues
	p.slices = p.slices[:0]
	for i, slot := range p.state {
		if index, needed := p.history.beforeWrite(uint32(i*p.numBlocks() + block)); needed {
			old := slot[block]
			slot[block] = p.takeSpareBlock(index, len(old))
			copy(slot[block], old)
			p.preimages[index] = old
		}
		p.slices = append(p.slices, slot[block][:end-first])
	}
	return p.slices
}

// takeSpareBlock returns the memory of a free preimage slot. The partition pools this memory, because allocating is
// slower than copying.
func (p *Partition) takeSpareBlock(index uint32, size int) []float32 {
	if int(index) == len(p.preimages) {
		const batchSize = 64
		size := min(blockValues, p.Len())
		p.preimages = append(p.preimages, slices.Collect(slices.Chunk(make([]float32, batchSize*size), size))...)
	}
	if b := p.preimages[index]; cap(b) >= size {
		return b[:size]
	}
	return make([]float32, size, blockValues)
}

// gradient returns up to blockValues values of the summed gradient.
func (p *Partition) gradient(u *Update, first, end int) []float32 {
	if u.Gradient != nil {
		return u.Gradient[first:end]
	}
	return p.adder.total(p.contributions, first, end)
}
