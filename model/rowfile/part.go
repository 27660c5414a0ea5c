package rowfile

import "github.com/weir-ml/weir/model/sparse"

// Part is one of Count equal ranges of keys; see sparse.Partition.
type Part struct{ Index, Count int }

// Has reports whether a key belongs to the part.
func (p Part) Has(key uint64) bool { return sparse.Partition(key, p.Count) == p.Index }

// Overlap divides the keys into n equal ranges, and returns the indexes [first, end) of the ranges that overlap the part.
func (p Part) Overlap(n int) (first, end int) {
	return p.Index * n / p.Count, ((p.Index+1)*n + p.Count - 1) / p.Count
}

// FileBytes returns the size of the row files that hold the part.
func (p Part) FileBytes(t *Table) (bytes int64) {
	base, _ := t.Base("")
	first, end := p.Overlap(len(base.Files))
	for _, e := range base.Files[first:end] {
		bytes += e.Bytes
	}
	if d := t.Difference; d != nil {
		first, end := p.Overlap(len(d.Changes))
		for _, changes := range d.Changes[first:end] {
			bytes += changes.Bytes
		}
	}
	return bytes
}
