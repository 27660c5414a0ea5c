package shard

import "slices"

// history does the bookkeeping for copy-on-write snapshots: it decides which units of memory must be saved before they
// change. A unit is a block of optimizer state, a row, or a block of an on-disk table. Snapshots share the saved
// preimages, and taking a snapshot is O(1). The caller stores the preimages, in slots numbered from 0.
type history struct {
	newest    uint32     // number of the latest snapshot, from 1
	open      []*view    // in ascending order of number
	preimages []preimage // in order of creation, and thus sorted by until
	discarded uint32     // number of discarded preimages, which is the sequence number of preimages[0]
	last      [][]uint32
	free      []uint32 // slots of discarded preimages
	numSlots  uint32   // slots used since the last time that no snapshot was open
}

// view is the read position of one snapshot, which reads each unit once, in ascending order.
type view struct {
	number   uint32
	end      uint32 // number of units when the snapshot was taken
	nextUnit uint32 // first unit not yet read
}

// preimage describes the contents of a unit before its first change after a snapshot.
type preimage struct {
	unit  uint32
	until uint32 // latest snapshot that it is valid for
	prev  uint32 // sequence number of the unit's previous preimage, or its own
	slot  uint32
}

// pageUnits is the number of units per page of history.last, which maps a unit to its latest preimage. Stale entries
// are harmless, because each preimage records its unit. The pages thus never need clearing, as in the sparse set of
// Briggs and Torczon 1993.
const pageUnits = 1024

// snapshot opens a snapshot of the units [0, end).
func (h *history) snapshot(end int) *view {
	h.newest++
	v := &view{number: h.newest, end: uint32(end)}
	h.open = append(h.open, v)
	return v
}

// close ends a snapshot and frees the preimages that precede all open snapshots.
func (h *history) close(v *view) {
	h.open = slices.DeleteFunc(h.open, func(o *view) bool { return o == v })
	if len(h.open) == 0 {
		h.discarded += uint32(len(h.preimages))
		h.preimages = h.preimages[:0]
		h.free = h.free[:0]
		h.numSlots = 0
		return
	}
	n := 0
	for ; n < len(h.preimages) && h.preimages[n].until < h.open[0].number; n++ {
		h.free = append(h.free, h.preimages[n].slot)
	}
	h.discarded += uint32(n)
	h.preimages = h.preimages[n:]
}

// beforeWrite must be called before a unit changes. If a snapshot needs the old contents, the caller must save them in
// the returned slot.
func (h *history) beforeWrite(unit uint32) (slot uint32, needed bool) {
	if len(h.open) == 0 {
		return 0, false
	}
	last := h.newestOf(unit)
	seq, until := h.discarded+uint32(len(h.preimages)), uint32(0)
	prev := seq
	if r := h.preimage(*last, unit); r != nil {
		prev, until = *last, r.until
	}
	for _, v := range h.open {
		needed = needed || (v.number > until && v.nextUnit <= unit && unit < v.end)
	}
	if !needed {
		return 0, false
	}
	if n := len(h.free); n > 0 {
		slot = h.free[n-1]
		h.free = h.free[:n-1]
	} else {
		slot = h.numSlots
		h.numSlots++
	}
	h.preimages = append(h.preimages, preimage{unit: unit, until: h.newest, prev: prev, slot: slot})
	*last = seq
	return slot, true
}

// find returns the slot with a unit's contents as of snapshot v. found is false if the unit has not changed since.
func (h *history) find(v *view, unit uint32) (slot uint32, found bool) {
	if len(h.preimages) == 0 {
		return 0, false
	}
	number := *h.newestOf(unit)
	for r := h.preimage(number, unit); r != nil && r.until >= v.number; r = h.preimage(number, unit) {
		slot, found = r.slot, true
		if r.prev == number {
			break
		}
		number = r.prev
	}
	return slot, found
}

// preimage returns the preimage with a sequence number, or nil if it was discarded or belongs to another unit.
func (h *history) preimage(number, unit uint32) *preimage {
	if i := number - h.discarded; i < uint32(len(h.preimages)) && h.preimages[i].unit == unit {
		return &h.preimages[i]
	}
	return nil
}

func (h *history) newestOf(unit uint32) *uint32 {
	page := int(unit / pageUnits)
	for page >= len(h.last) {
		h.last = append(h.last, nil)
	}
	if h.last[page] == nil {
		h.last[page] = make([]uint32, pageUnits)
	}
	return &h.last[page][unit%pageUnits]
}
