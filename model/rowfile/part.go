package rowfile

import "github.com/weir-ml/weir/model/sparse"

// Part is one of Count equal ranges of keys; see sparse.Partition.
type Part struct{ Index, Count int }

// Has reports whether a key belongs to the part.
func (p Part) Has(key uint64) bool { return sparse.Partition(key, p.Count) == p.Index }

// Overlap divides the keys into n equal ranges, and returns the indexes [first, end) of the ranges that overlap the part.
func (p Part) Overlap(n int) (first, end int) { return Span{p.Index, p.Index + 1, p.Count}.Overlap(n) }

// Span is the keys of the parts [First, End) of Count.
type Span struct{ First, End, Count int }

// AllKeys is the span of all keys.
var AllKeys = Span{End: 1, Count: 1}

// Overlap is like Part.Overlap.
func (s Span) Overlap(n int) (first, end int) {
	return s.First * n / s.Count, (s.End*n + s.Count - 1) / s.Count
}

// FileBytes returns the size of the row files that hold the part.
func (p Part) FileBytes(t *Table) (bytes int64) {
	first, end := p.Overlap(len(t.Files))
	for _, e := range t.Files[first:end] {
		bytes += e.Bytes
	}
	return bytes
}
