package shard

import "github.com/weir-ml/weir/model/sparse"

// tableSnapshot is a snapshot of a table's rows, or of its keys awaiting admission.
type tableSnapshot struct {
	rows    *rows
	records *records
	width   int           // values per row
	view    *view         // nil after close
	end     rowID         // end of the row IDs at the snapshot's version
	changed sparse.RowSet // see Frozen.Changed
	buffer  record        // current block of an on-disk table
	err     error         // why the snapshot could not be taken
}

func (r *rows) newSnapshot(records *records, width int) *tableSnapshot {
	f := &tableSnapshot{rows: r, records: records, width: width, end: records.next}
	units := int(f.end)
	if d := records.disk; d != nil {
		units = len(records.blocks)
		f.buffer = make(record, d.blockBytes/8)
		f.err = d.openPreimages()
		if f.err != nil {
			return f
		}
	}
	f.view = records.history.snapshot(units)
	f.changed = records.changes.snapshot(f.view)
	return f
}

// read implements Frozen.Rows. It reads an on-disk table in whole blocks.
func (t *tableSnapshot) read(dst *sparse.Rows, from, limit int) (next int, err error) {
	t.rows.reset(dst)
	dst.Width = t.width
	if err := t.check(); err != nil {
		return 0, err
	}
	end := min(from+t.roundToUnits(limit), int(t.end))
	for id := rowID(max(from, 1)); id < rowID(end); id++ {
		if row := t.recordAt(id, int(id) == max(from, 1)); !row.hasFlag(flagFree | flagExpired) {
			t.rows.append(dst, row)
		}
	}
	if end == int(t.end) {
		t.view.nextUnit = t.view.end
		return 0, t.records.diskErr()
	}
	t.view.nextUnit = uint32(end >> t.unitBits())
	return end, t.records.diskErr()
}

// appendRows implements Frozen.AppendRows.
func (t *tableSnapshot) appendRows(dst *sparse.Rows, found, ids []uint32) ([]uint32, error) {
	if err := t.check(); err != nil {
		return nil, err
	}
	dst.Width = t.width
	for i, id := range ids {
		unit := id >> t.unitBits()
		if row := t.recordAt(rowID(id), i == 0 || unit != t.view.nextUnit); !row.hasFlag(flagFree | flagExpired) {
			t.rows.append(dst, row)
			found = append(found, id)
		}
		t.view.nextUnit = unit // The next call may need the rest of this block.
	}
	return found, t.records.diskErr()
}

// check returns an error if the snapshot cannot be read.
func (t *tableSnapshot) check() error {
	if t.err == nil && t.view == nil {
		return errThawed
	}
	return t.err
}

// unitBits returns log₂ of the number of records per copy-on-write unit.
func (t *tableSnapshot) unitBits() uint {
	if t.records.disk == nil {
		return 0
	}
	return t.records.bits
}

// roundToUnits rounds a number of rows down to whole units, but to at least one.
func (t *tableSnapshot) roundToUnits(ids int) int { return max(ids>>t.unitBits(), 1) << t.unitBits() }

// recordAt returns a record as of the snapshot. Calls must be in sequence, and startsUnit must be set for the first.
func (t *tableSnapshot) recordAt(id rowID, startsUnit bool) record {
	s := t.records
	if s.disk == nil {
		if slot, found := s.history.find(t.view, uint32(id)); found {
			return s.preimage(slot)
		}
		return s.record(id)
	}
	i := int(id & (1<<s.bits - 1))
	if startsUnit || i == 0 {
		t.fetch(int(id >> s.bits))
	}
	return t.buffer[i*s.words:][:s.words]
}

// fetch copies a block as of the snapshot into the buffer.
func (t *tableSnapshot) fetch(block int) {
	d, b := t.records.disk, t.records.blocks[block]
	slot, kept := t.records.history.find(t.view, uint32(block))
	switch {
	case kept:
		d.read(d.preimages, int(slot), t.buffer)
	case b != nil:
		copy(t.buffer, b)
	default:
		d.read(d.file, block, t.buffer)
	}
}

func (t *tableSnapshot) close() {
	if t.view == nil {
		return
	}
	t.records.history.close(t.view)
	t.view = nil
	if d := t.records.disk; d != nil && len(t.records.history.open) == 0 {
		d.closePreimages()
	}
}

// beforeWrite marks a record dirty, and saves its old contents if a snapshot needs them.
func (rs *records) beforeWrite(id rowID) {
	rs.changes.recent.Add(uint32(id))
	if rs.disk != nil {
		block := id >> rs.bits
		if slot, needed := rs.history.beforeWrite(uint32(block)); needed {
			rs.disk.write(rs.disk.preimages, int(slot), rs.blocks[block])
		}
		return
	}
	if slot, needed := rs.history.beforeWrite(uint32(id)); needed {
		if int(slot>>blockBits) == len(rs.preimages) {
			rs.preimages = append(rs.preimages, make([]uint64, rs.words<<blockBits))
		}
		copy(rs.preimage(slot), rs.record(id))
	}
}

// preimage returns the memory of a preimage slot.
func (rs *records) preimage(slot uint32) record {
	return record(rs.preimages[slot>>blockBits][int(slot%blockRows)*rs.words:][:rs.words])
}
