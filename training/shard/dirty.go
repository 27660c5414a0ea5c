package shard

import (
	"slices"

	"github.com/weir-ml/weir/model/sparse"
)

// changeTracker tracks which records of a table are dirty, so that an incremental checkpoint can skip the others (H5).
type changeTracker struct {
	recent  sparse.RowSet // changed since the latest snapshot
	unsaved sparse.RowSet // changed before it, and after the last snapshot that was saved
	latest  uint32        // the number of that snapshot's view
}

// snapshot returns the records that have changed between the last snapshot that was saved and a new one.
func (c *changeTracker) snapshot(v *view) sparse.RowSet {
	c.latest = v.number
	c.unsaved.AddAll(c.recent)
	clear(c.recent)
	return slices.Clone(c.unsaved)
}

// Changed returns the IDs of the rows of a table that may differ from the last snapshot that was saved before this one was
// taken or, without one, from what Restore added. All IDs are below end, and 0 is unused. Changed needs no lock.
func (f *Frozen) Changed(table int) (ids sparse.RowSet, end uint32) {
	return f.tables[table].changed, uint32(f.tables[table].end)
}

// MarkSaved records that all rows of this snapshot were persisted. It must be called before Thaw. If a later snapshot
// exists, the rows stay dirty, because they are indistinguishable from those that changed in between.
func (f *Frozen) MarkSaved() {
	for _, snapshot := range f.tables {
		if snapshot.view != nil && snapshot.records.changes.latest == snapshot.view.number {
			clear(snapshot.records.changes.unsaved)
		}
	}
}
