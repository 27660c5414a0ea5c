package shard

import "github.com/weir-ml/weir/internal/sparse"

// tableSnapshot is a snapshot of a table's rows, or of its keys awaiting admission.
type tableSnapshot struct {
	rows    *rows
	records *records
	width   int    // values per row
	view    *view  // nil after close
	end     rowID  // end of the row IDs at the snapshot's version
	saved   uint32 // last saved snapshot when this one was taken
	buffer  record // current block of an on-disk table
	err     error  // why the snapshot could not be taken
}

func (r *rows) newSnapshot(records *records, width int) *tableSnapshot {
	f := &tableSnapshot{rows: r, records: records, width: width, end: records.next, saved: records.changes.saved}
	units := int(f.end)
	if d := records.disk; d != nil {
		units = len(records.blocks)
		f.buffer = make(record, d.blockBytes/8)
		if f.err = d.openPreimages(); f.err != nil {
			return f
		}
	}
	f.view = records.history.snapshot(units)
	return f
}

// read implements Frozen.Rows. It reads an on-disk table in whole blocks.
func (f *tableSnapshot) read(dst *sparse.Rows, from, limit int) (next int, err error) {
	f.rows.reset(dst)
	dst.Width = f.width
	if f.err != nil {
		return 0, f.err
	}
	if f.view == nil {
		return 0, errThawed
	}
	end := min(from+f.roundToUnits(limit), int(f.end))
	for at := rowID(max(from, 1)); at < rowID(end); at++ {
		if row := f.at(at, int(at) == max(from, 1)); !row.is(flagFree | flagExpired) {
			f.rows.append(dst, row)
		}
	}
	if end == int(f.end) {
		f.view.unread = f.view.end
		return 0, f.records.diskErr()
	}
	f.view.unread = uint32(end >> f.unitBits())
	return end, f.records.diskErr()
}

// unitBits returns log₂ of the number of records per copy-on-write unit.
func (f *tableSnapshot) unitBits() uint {
	if f.records.disk == nil {
		return 0
	}
	return f.records.bits
}

// roundToUnits rounds a number of rows down to whole units, but to at least one.
func (f *tableSnapshot) roundToUnits(ids int) int { return max(ids>>f.unitBits(), 1) << f.unitBits() }

// at returns a record as of the snapshot. Calls must be in sequence, and begins must be set for the first.
func (f *tableSnapshot) at(at rowID, begins bool) record {
	s := f.records
	if s.disk == nil {
		if slot, kept := s.history.find(f.view, uint32(at)); kept {
			return s.preimage(slot)
		}
		return s.record(at)
	}
	i := int(at & (1<<s.bits - 1))
	if begins || i == 0 {
		f.fetch(int(at >> s.bits))
	}
	return f.buffer[i*s.words:][:s.words]
}

// fetch copies a block as of the snapshot into the buffer.
func (f *tableSnapshot) fetch(block int) {
	d, b := f.records.disk, f.records.blocks[block]
	slot, kept := f.records.history.find(f.view, uint32(block))
	switch {
	case kept:
		d.read(d.preimages, int(slot), f.buffer)
	case b != nil:
		copy(f.buffer, b)
	default:
		d.read(d.file, block, f.buffer)
	}
}

func (f *tableSnapshot) close() {
	if f.view == nil {
		return
	}
	f.records.history.close(f.view)
	f.view = nil
	if d := f.records.disk; d != nil && len(f.records.history.open) == 0 {
		d.closePreimages()
	}
}

// beforeWrite marks a record dirty, and saves its old contents if a snapshot needs them.
func (s *records) beforeWrite(at rowID) {
	s.changes.markDirty(at, s.history.newest)
	if s.disk != nil {
		block := at >> s.bits
		if slot, needed := s.history.beforeWrite(uint32(block)); needed {
			s.disk.write(s.disk.preimages, int(slot), s.blocks[block])
		}
		return
	}
	if slot, needed := s.history.beforeWrite(uint32(at)); needed {
		if int(slot>>blockBits) == len(s.preimages) {
			s.preimages = append(s.preimages, make([]uint64, s.words<<blockBits))
		}
		copy(s.preimage(slot), s.record(at))
	}
}

// preimage returns the memory of a preimage slot.
func (s *records) preimage(slot uint32) record {
	return record(s.preimages[slot>>blockBits][int(slot%blockRows)*s.words:][:s.words])
}
