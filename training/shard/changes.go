package shard

import "slices"

// stretchPlaces is how many places of a table share an entry of changes.
const stretchPlaces = 64

// changes knows which stretches of a table have changed since a snapshot, so a checkpoint need not read the others.
type changes struct {
	after []uint32 // for each stretch: the number of the latest snapshot before its last change
	saved uint32   // number of the snapshot that was saved last; 0 if none was
}

// note is called before a record changes, with the number of the latest snapshot.
func (c *changes) note(at place, snapshot uint32) {
	stretch := int(at / stretchPlaces)
	if stretch == len(c.after) { // Records are born in the order of their places.
		c.after = append(c.after, snapshot)
	}
	c.after[stretch] = snapshot
}

// since reports whether a record in the places [first, end) may have changed since a snapshot.
func (c *changes) since(snapshot uint32, first, end int) bool {
	stretches := c.after[first/stretchPlaces : min((end+stretchPlaces-1)/stretchPlaces, len(c.after))]
	return slices.ContainsFunc(stretches, func(after uint32) bool { return after >= snapshot })
}

// Pieces cuts a table for Rows and Changed into pieces of at most some rows. Piece i has the places from i × size on, in every snapshot of
// the partition. It needs no lock.
func (f *Frozen) Pieces(table, most int) (pieces, size int) {
	image := f.tables[table]
	size = image.whole(most)
	if image.end <= 1 { // Place 0 is nowhere.
		return 0, size
	}
	return (int(image.end) + size - 1) / size, size
}

// Changed reports whether a piece may have other rows than in the snapshot that was saved last before this one began.
func (f *Frozen) Changed(table, from, size int) bool {
	image := f.tables[table]
	return image.records.changes.since(image.saved, from, from+size)
}

// Saved notes that the caller has all rows of this snapshot. It is called before Thaw.
func (f *Frozen) Saved() {
	for _, image := range f.tables {
		if image.view != nil {
			image.records.changes.saved = image.view.number
		}
	}
}
