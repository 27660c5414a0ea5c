package shard

import (
	"math"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// A small table can be resident in a hosting worker (HP4): its rows are then an array over all keys of the dataset, which the
// replicas read without a lookup. Each partition updates its range of that array, and writes the changed rows back to its
// records before anything reads those.

// Resident is the first table of a model as an array. An index is a position in Keys.
type Resident struct {
	// Keys are distinct and ascending.
	Keys []uint64
	// Values has one row for each key.
	Values []float32
}

// MayBeResident reports whether the rows of a table can be written back late, because nothing depends on when they appear.
func MayBeResident(spec *TableSpec) bool {
	return precisions[spec.Precision] == fp32 && spec.AdmitAfter <= 1 && spec.ExpireAfter == 0 && spec.Memory == 0 && !spec.Disk
}

// ResidentGradient is one replica's gradient for a Resident.
type ResidentGradient struct {
	// Positions has, by index, the key's row in Counts and Values. Row 0 stands for every key without a gradient: its count is
	// 0, and its values are -0, which change no sum (S2).
	Positions []uint32
	Counts    []uint32
	Values    []float32
}

// Resize makes room for row 0, which it sets, and the given number of others.
func (g *ResidentGradient) Resize(rows, dimension int) {
	g.Counts, g.Values = sparse.Resize(g.Counts, 1+rows), sparse.Resize(g.Values, (1+rows)*dimension)
	g.Counts[0] = 0
	for i := range dimension {
		g.Values[i] = math.Float32frombits(1 << 31)
	}
}

// residentRows is a partition's range of a Resident. Its indices start at 0.
type residentRows struct {
	of    *Resident
	first int
	keys  []uint64
	slots [][]float32 // the range of Resident.Values, then the optimizer's state
	// pending has the references since a row was last written back, and used the version of the last one.
	pending []sparse.Total
	used    []uint64
	isDirty bool

	// The update in progress.
	indices, counts, positions []uint32
	sums                       [][]float32 // by replica
}

// LoadResident fills the partition's range of a table with the latest version. It does nothing if that range is current
// already, because all updates since the last call came from SumResident.
func (p *Partition) LoadResident(table *Resident) {
	r := p.tables[0]
	if r.resident != nil && r.resident.of == table {
		return
	}
	r.writeBack()
	first, end := sparse.Cut(table.Keys, p.cfg.Partitions, p.cfg.Partition)
	n, d, width := end-first, r.Dimension, r.Optimizer.StateOf(r.Dimension)
	h := &residentRows{
		of: table, first: first, keys: table.Keys[first:end], slots: [][]float32{table.Values[first*d : end*d]},
		pending: make([]sparse.Total, n), used: make([]uint64, n), sums: make([][]float32, p.cfg.Replicas),
	}
	for range r.Optimizer.Slots() {
		h.slots = append(h.slots, make([]float32, n*width))
	}
	for i, key := range h.keys {
		id := r.records.lookup(key)
		if id == 0 {
			r.initial(h.slots[0][i*d:][:d], key)
			continue
		}
		stored := r.records.record(id).values()
		for slot, values := range h.slots {
			stored = stored[copy(values[i*r.slotWidth(slot):][:r.slotWidth(slot)], stored):]
		}
	}
	r.resident = h
}

// slotWidth returns the number of values that a row has in a slot.
func (r *rows) slotWidth(slot int) int {
	if slot == 0 {
		return r.Dimension
	}
	return r.Optimizer.StateOf(r.Dimension)
}

// SumResident sets the row gradients of the update that Reduce has just returned, whose contributions had none. gradients has
// one entry for each replica. LoadResident must have been called.
func (p *Partition) SumResident(u *Update, gradients []ResidentGradient) {
	h, d := p.tables[0].resident, p.tables[0].Dimension
	h.findUsed(gradients)
	h.counts, h.positions = sparse.Resize(h.counts, len(h.indices)), sparse.Resize(h.positions, len(h.indices))
	clear(h.counts)
	sum := Fold(Subtree{0, len(gradients)}, func(node Subtree) ([]float32, bool) {
		if node.numLeaves() > 1 {
			return nil, false
		}
		g := &gradients[node.Lo]
		positions := g.Positions[h.first:]
		for i, index := range h.indices {
			h.positions[i] = positions[index]
			h.counts[i] = sparse.AddStepCounts(h.counts[i], g.Counts[positions[index]])
		}
		h.sums[node.Lo] = gatherRows(h.sums[node.Lo], g.Values, h.positions, d)
		return h.sums[node.Lo], true
	}, func(left, right []float32) []float32 {
		kernel.Add(left, right)
		return left
	})
	u.Tables = append(p.residentUpdate[:0], RowGradients{Values: sum, isResident: true})
}

// findUsed sets h.indices to the rows for which some replica has a gradient.
func (h *residentRows) findUsed(gradients []ResidentGradient) {
	isUsed := append(h.positions[:0], gradients[0].Positions[h.first:][:len(h.keys)]...)
	for _, g := range gradients[1:] {
		for i, position := range g.Positions[h.first:][:len(isUsed)] {
			isUsed[i] |= position
		}
	}
	h.indices, h.positions = AppendNonzero(h.indices[:0], isUsed), isUsed
}

// AppendNonzero appends the indices of the entries that are not 0.
func AppendNonzero(indices, entries []uint32) []uint32 {
	n := len(indices)
	indices = append(indices, entries...) // This only makes room.
	for i, entry := range entries {       // A branch would be unpredictable.
		indices[n] = uint32(i)
		n += int((uint64(entry) + math.MaxUint32) >> 32)
	}
	return indices[:n]
}

// applyResident is apply for the result of SumResident.
func (r *rows) applyResident(version uint64, step *optim.Step, gradient []float32, scale float32) {
	h := r.resident
	h.isDirty = true
	for i, index := range h.indices {
		h.pending[index], h.used[index] = h.pending[index].Add(h.counts[i]), version
	}
	if scale == 0 {
		return
	}
	kernel.Scale(scale, gradient)
	const chunkValues = 2048 // The gathered rows stay in the L1 cache.
	d := r.Dimension
	for first, rows := 0, max(chunkValues/d, 1); first < len(h.indices); first += rows {
		indices := h.indices[first:min(first+rows, len(h.indices))]
		for slot, all := range h.slots {
			r.slots[slot] = gatherRows(r.slots[slot], all, indices, r.slotWidth(slot))
		}
		step.UpdateRows(d, r.slots[0], r.slots[1:], gradient[first*d:][:len(indices)*d])
		for slot, all := range h.slots {
			putRows(all, r.slots[slot], indices, r.slotWidth(slot))
		}
	}
}

// gatherRows copies some rows of a table to a buffer, which it resizes.
func gatherRows(dst, table []float32, indices []uint32, width int) []float32 {
	dst = sparse.Resize(dst, len(indices)*width)
	if width > 1 {
		kernel.GatherRows(kernel.Rows{Data: dst, Stride: width}, kernel.Rows{Data: table, Stride: width}, indices, width)
		return dst
	}
	for i, index := range indices {
		dst[i] = table[index]
	}
	return dst
}

// putRows is the inverse of gatherRows.
func putRows(table, src []float32, indices []uint32, width int) {
	if width > 1 {
		for i, index := range indices {
			copy(table[int(index)*width:][:width], src[i*width:])
		}
		return
	}
	for i, index := range indices {
		table[index] = src[i]
	}
}

// writeBack brings the records up to date with the resident rows, if there are any.
func (r *rows) writeBack() {
	h := r.resident
	if h == nil || !h.isDirty {
		return
	}
	h.isDirty = false
	for i, pending := range h.pending {
		if pending == 0 {
			continue
		}
		id, created := r.records.insert(h.keys[i])
		row := r.records.recordForWrite(id)
		if created || row.hasFlag(flagHashed) {
			r.stale = append(r.stale, id)
		}
		if row.hasFlag(flagHashed) {
			r.removeFromDigest(row)
		}
		total := (sparse.Total(row.count()) + sparse.Total(pending.References())).WithOwner(pending.Owner())
		row[1], row[2], h.pending[i] = uint64(total)*countUnit+row[1]%countUnit, max(row.lastUsed(), h.used[i]), 0
		stored := row.values()
		for slot, values := range h.slots {
			stored = stored[copy(stored, values[i*r.slotWidth(slot):][:r.slotWidth(slot)]):]
		}
	}
}

// writeBack precedes every use of the records of a partition that may have a resident table.
func (p *Partition) writeBack() {
	if len(p.tables) > 0 {
		p.tables[0].writeBack()
	}
}
