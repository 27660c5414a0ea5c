package shard

import "slices"

// regionRows is the number of consecutive rows that share an entry of a changeTracker.
const regionRows = 64

// changeTracker tracks which regions of a table are dirty, so that an incremental checkpoint can skip the others.
type changeTracker struct {
	changedAfter []uint32 // per region, the number of the latest snapshot before its last change
	saved        uint32   // number of the last saved snapshot, or 0
}

// markDirty is called before a record changes, with the number of the latest snapshot.
func (c *changeTracker) markDirty(id rowID, snapshot uint32) {
	region := int(id / regionRows)
	if region == len(c.changedAfter) { // IDs are allocated in ascending order, so regions are added one at a time.
		c.changedAfter = append(c.changedAfter, snapshot)
	}
	c.changedAfter[region] = snapshot
}

// changedSince reports whether a record with an ID in [first, end) may have changed since a snapshot.
func (c *changeTracker) changedSince(snapshot uint32, first, end int) bool {
	regions := c.changedAfter[first/regionRows : min((end+regionRows-1)/regionRows, len(c.changedAfter))]
	return slices.ContainsFunc(regions, func(after uint32) bool { return after >= snapshot })
}

// Pieces divides a table into pieces of at most the given number of rows, for Rows and Changed. Piece i starts at row
// ID i × size in every snapshot of the partition. Pieces needs no lock.
func (f *Frozen) Pieces(table, limit int) (pieces, size int) {
	snapshot := f.tables[table]
	size = snapshot.roundToUnits(limit)
	if snapshot.end <= 1 { // ID 0 is unused.
		return 0, size
	}
	return (int(snapshot.end) + size - 1) / size, size
}

// Changed reports whether a piece may differ from the last snapshot that was saved before this one was taken.
func (f *Frozen) Changed(table, from, size int) bool {
	snapshot := f.tables[table]
	return snapshot.records.changes.changedSince(snapshot.saved, from, from+size)
}

// MarkSaved records that all rows of this snapshot were persisted. It must be called before Thaw.
func (f *Frozen) MarkSaved() {
	for _, snapshot := range f.tables {
		if snapshot.view != nil {
			snapshot.records.changes.saved = snapshot.view.number
		}
	}
}
