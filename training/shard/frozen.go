package shard

import (
	"errors"
	"maps"
	"slices"

	"github.com/weir-ml/weir/model/sparse"
)

// errThawed reports a read from a snapshot after Thaw.
var errThawed = errors.New("the snapshot is no longer needed")

// Frozen is a copy-on-write snapshot of a partition, which is read for a checkpoint or a joining copy while training
// continues. Any number may be open. A snapshot initially shares all memory with the partition. An update saves the old
// contents of what it changes, once for all snapshots that have yet to read them, so each snapshot must be read once
// and in ascending order. The methods must be called under the partition's lock.
//
// State, Read and Rows provide everything that New and Restore need to recreate the partition exactly.
type Frozen struct {
	// State has no slots or tables; use Read and Rows.
	State
	partition *Partition
	values    *Values          // borrowed until Close
	view      *view            // a view of the optimizer's state; nil after Thaw
	tables    []*tableSnapshot // as in State.Tables
}

// Freeze returns a snapshot of the latest version. The caller must Close it.
func (p *Partition) Freeze() *Frozen {
	p.writeBack()
	f := &Frozen{
		State: State{
			Version: p.current.Version, Records: p.current.Records, Loss: p.current.Loss, Chain: p.chain, Skipped: p.skipped, Marks: slices.Clone(p.marks),
			Partial: p.partial, Missed: maps.Clone(p.tensors.Missed),
		},
		partition: p, values: p.latest(), view: p.history.snapshot(len(p.state) * p.numBlocks()),
	}
	f.values.numReaders++
	for _, table := range p.tables {
		f.tables = append(f.tables, table.newSnapshot(&table.records, table.width()))
	}
	for _, table := range p.admitting {
		f.tables = append(f.tables, table.newSnapshot(&table.waiting, 0))
	}
	return f
}

// Parameters returns the snapshot's parameters, which the caller must Release.
func (f *Frozen) Parameters() *Values {
	f.values.numReaders++
	return f.values
}

// Slots returns the number of slots: the parameters plus the optimizer's state. Slots, NumTables and Width need no
// lock.
func (f *Frozen) Slots() int { return 1 + len(f.partition.state) }

// Read copies values of a slot from offset first, which must be a multiple of the block size, 4,096. It returns false
// after Thaw.
func (f *Frozen) Read(dst []float32, slot, first int) bool {
	if f.view == nil {
		return false
	}
	if slot == 0 {
		copy(dst, f.values.Data[first:])
		return true
	}
	p := f.partition
	for ; len(dst) > 0; first += blockValues {
		block := first / blockValues
		unit := uint32((slot-1)*p.numBlocks() + block)
		from := p.state[slot-1][block]
		if index, found := p.history.find(f.view, unit); found {
			from = p.preimages[index]
		}
		f.view.nextUnit = unit + 1
		dst = dst[copy(dst, from):]
	}
	return true
}

// Rows sets dst to the live rows among at most limit IDs of a table, starting at from. It returns the next ID, or 0 at
// the end; the first call passes 0. Rows are in creation order. It fails with ErrDisk, or after Thaw.
func (f *Frozen) Rows(dst *sparse.Rows, table, from, limit int) (next int, err error) {
	return f.tables[table].read(dst, from, limit)
}

// AppendRows is like Rows for some IDs, which must ascend across all calls. It appends their live rows to dst, and the IDs
// of those rows to found.
func (f *Frozen) AppendRows(dst *sparse.Rows, found []uint32, table int, ids []uint32) ([]uint32, error) {
	return f.tables[table].appendRows(dst, found, ids)
}

// NumTables returns the length of State.Tables: the tables of rows, followed by those of keys awaiting admission.
func (f *Frozen) NumTables() int { return len(f.tables) }

// Width returns the number of values per row of a table, including optimizer state.
func (f *Frozen) Width(table int) int { return f.tables[table].width }

// Thaw releases the optimizer state and the tables. Only the parameters stay readable.
func (f *Frozen) Thaw() {
	if f.view == nil {
		return
	}
	f.partition.history.close(f.view)
	f.view = nil
	for _, table := range f.tables {
		table.close()
	}
}

// Close releases the snapshot. It is idempotent.
func (f *Frozen) Close() {
	f.Thaw()
	if f.values != nil {
		f.partition.Release(f.values)
		f.values = nil
	}
}
