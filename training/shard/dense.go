package shard

import (
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/sparse"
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
	isTemporary := func(c Contribution) bool { return c.Borrowed && c.Release == nil && !c.isDirect }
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
	p.advanceTrainable(denseUpdate{Update: *u, current: current, next: next, scale: scale})
	p.advanceAverages(u, next, current, false)
	if isWritten && u.Control.Writes[0].First < numTrainable { // The change is relative to written values, which workers do not have.
		next.Change = next.Change[:0]
	}
}

// denseUpdate is the work of advanceTrainable.
type denseUpdate struct {
	Update
	current []float32 // It may be next.Data.
	next    *Values
	scale   float32
}

// blockUpdater has the buffers with which one thread updates blocks.
type blockUpdater struct {
	adder Adder
	state [][]float32
}

// minSplitBlocks is the least work for which another thread pays off.
const minSplitBlocks = 8

// advanceTrainable is the part of advance for the values that the optimizer changes.
func (p *Partition) advanceTrainable(u denseUpdate) {
	blocks, parts := (p.Len()-p.cfg.Averages+blockValues-1)/blockValues, 1
	if u.InPlace != nil && u.OnBlock == nil && len(p.history.open) == 0 { // Saving blocks for a snapshot is not thread-safe.
		parts = max(min(u.InPlace.Parts, blocks/minSplitBlocks), 1)
	}
	for len(p.updaters) < parts {
		p.updaters = append(p.updaters, blockUpdater{adder: Adder{Format: p.adder.Format}})
	}
	p.squares = sparse.Resize(p.squares, blocks)
	if parts == 1 {
		p.advanceBlocks(&u, &p.updaters[0], 0, blocks)
	} else {
		shared := u // Only this copy escapes to the heap.
		u.InPlace.Split(parts, func(part int) { p.advanceBlocks(&shared, &p.updaters[part], blocks*part/parts, blocks*(part+1)/parts) })
	}
	if u.Measure {
		for _, squares := range p.squares {
			p.squaredNorm += squares
		}
	}
}

// advanceBlocks updates a range of blocks, and sets their entries of p.squares.
func (p *Partition) advanceBlocks(u *denseUpdate, w *blockUpdater, firstBlock, endBlock int) {
	format, step := p.cfg.Format(), p.cfg.Optimizer.Step(0, u.Version)
	mayFuse := len(p.cfg.Ends) == 0 && !format.Rounds()
	for block := firstBlock; block < endBlock; block++ {
		first, end := block*blockValues, min((block+1)*blockValues, p.Len()-p.cfg.Averages)
		values := u.next.Data[first:end]
		if &values[0] != &u.current[first] {
			kernel.Copy(values, u.current[first:end])
		}
		w.state = p.appendState(w.state[:0], first, end)
		if c := p.contributions; mayFuse && u.Gradient == nil && u.OnBlock == nil && len(c) <= 2 { // The kernel adds them.
			var second []float32
			if len(c) == 2 {
				second = c[1].Gradient[first:end]
			}
			if squares, ok := step.UpdateWithSum(values, w.state, c[0].Gradient[first:end], second, u.scale); ok {
				p.squares[block] = float64(squares)
				continue
			}
		}
		gradient := p.gradient(&u.Update, &w.adder, first, end)
		if u.OnBlock != nil {
			u.OnBlock(first, gradient)
		}
		if mayFuse {
			if squares, ok := step.UpdateWithSum(values, w.state, gradient, nil, u.scale); ok {
				p.squares[block] = float64(squares)
				continue
			}
		}
		if u.Measure {
			p.squares[block] = sumSquares(gradient)
		}
		kernel.Scale(u.scale, gradient)
		p.updateBlock(&u.Update, first, values, w.state, gradient, u.next.ChangeOf(format, first, end))
	}
}

// advanceAverages is the part of advance for the running averages. A skipped step changes only the summed values.
func (p *Partition) advanceAverages(u *Update, next *Values, current []float32, isSkipped bool) {
	format := p.cfg.Format()
	for first, end := p.Len()-p.cfg.Averages, 0; first < p.Len(); first = end {
		end = min(first+blockValues, p.Len())
		values, distances := next.Data[first:end], p.gradient(u, &p.adder, first, end)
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

// changeState is appendState with a buffer that is valid until the next call.
func (p *Partition) changeState(first, end int) [][]float32 {
	p.slices = p.appendState(p.slices[:0], first, end)
	return p.slices
}

// appendState appends each slot of the writable optimizer state for the values [first, end) of one block.
// If a snapshot still needs the block, the snapshot keeps the old memory and the live state moves. That is cheaper than
// copying the other way, because the update writes the live block anyway.
func (p *Partition) appendState(state [][]float32, first, end int) [][]float32 {
	block := first / blockValues
	for i, slot := range p.state {
		if index, needed := p.history.beforeWrite(uint32(i*p.numBlocks() + block)); needed {
			old := slot[block]
			slot[block] = p.takeSpareBlock(index, len(old))
			copy(slot[block], old)
			p.preimages[index] = old
		}
		state = append(state, slot[block][:end-first])
	}
	return state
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
func (p *Partition) gradient(u *Update, adder *Adder, first, end int) []float32 {
	if u.Gradient != nil {
		return u.Gradient[first:end]
	}
	return adder.total(p.contributions, first, end)
}
