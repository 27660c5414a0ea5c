package shard

import "github.com/weir-ml/weir/internal/sparse"

// image is a table as a snapshot sees it: its rows, or the keys that wait for theirs.
type image struct {
	rows    *rows
	records *records
	width   int    // of its rows
	view    *view  // nil after close
	end     place  // of the records at that version
	saved   uint32 // the snapshot that was saved last when this one began
	buffer  record // a block of a table on disk
	err     error  // why there is no image
}

func (r *rows) newImage(records *records, width int) *image {
	f := &image{rows: r, records: records, width: width, end: records.next, saved: records.changes.saved}
	units := int(f.end)
	if d := records.disk; d != nil {
		units = len(records.blocks)
		f.buffer = make(record, d.blockBytes/8)
		if f.err = d.openKept(); f.err != nil {
			return f
		}
	}
	f.view = records.past.snapshot(units)
	return f
}

// read sets dst to the rows from a place on, of which it looks at most at some number, and returns the next place; 0 at the end. Of a table on
// disk it takes whole blocks.
func (f *image) read(dst *sparse.Rows, from, most int) (next int, err error) {
	f.rows.reset(dst)
	dst.Width = f.width
	if f.err != nil {
		return 0, f.err
	}
	if f.view == nil {
		return 0, errThawed
	}
	end := min(from+f.whole(most), int(f.end))
	for at := place(max(from, 1)); at < place(end); at++ {
		if row := f.at(at, int(at) == max(from, 1)); !row.is(markFree | markGone) {
			f.rows.append(dst, row)
		}
	}
	if end == int(f.end) {
		f.view.unread = f.view.end
		return 0, f.records.failure()
	}
	f.view.unread = uint32(end >> f.unitBits())
	return end, f.records.failure()
}

// unitBits is the logarithm of the number of records that are kept and read at once.
func (f *image) unitBits() uint {
	if f.records.disk == nil {
		return 0
	}
	return f.records.bits
}

// whole rounds a number of places down to whole units, one at least.
func (f *image) whole(places int) int { return max(places>>f.unitBits(), 1) << f.unitBits() }

// at returns a record as it was. Those of a block follow one another; begins is set for the first one that is read.
func (f *image) at(at place, begins bool) record {
	s := f.records
	if s.disk == nil {
		if slot, kept := s.past.find(f.view, uint32(at)); kept {
			return s.relic(slot)
		}
		return s.record(at)
	}
	i := int(at & (1<<s.bits - 1))
	if begins || i == 0 {
		f.fetch(int(at >> s.bits))
	}
	return f.buffer[i*s.words:][:s.words]
}

// fetch copies a block, as it was, to the buffer.
func (f *image) fetch(block int) {
	d, b := f.records.disk, f.records.blocks[block]
	slot, kept := f.records.past.find(f.view, uint32(block))
	switch {
	case kept:
		d.read(d.kept, int(slot), f.buffer)
	case b != nil:
		copy(f.buffer, b)
	default:
		d.read(d.file, block, f.buffer)
	}
}

func (f *image) close() {
	if f.view == nil {
		return
	}
	f.records.past.close(f.view)
	f.view = nil
	if d := f.records.disk; d != nil && len(f.records.past.open) == 0 {
		d.closeKept()
	}
}

// keep notes that a record is about to change, and saves it if a snapshot needs it.
func (s *records) keep(at place) {
	s.changes.note(at, s.past.newest)
	if s.disk != nil {
		block := at >> s.bits
		if slot, needed := s.past.keep(uint32(block)); needed {
			s.disk.write(s.disk.kept, int(slot), s.blocks[block])
		}
		return
	}
	if slot, needed := s.past.keep(uint32(at)); needed {
		if int(slot>>blockBits) == len(s.relics) {
			s.relics = append(s.relics, make([]uint64, s.words<<blockBits))
		}
		copy(s.relic(slot), s.record(at))
	}
}

// relic returns the memory for a record as it was.
func (s *records) relic(slot uint32) record {
	return record(s.relics[slot>>blockBits][int(slot%blockRows)*s.words:][:s.words])
}
