package rowfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"iter"
	"math/bits"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
)

// Changes is a view of the difference between a row file and the levels below it. A whole file is its difference from
// nothing. It is immutable.
type Changes struct {
	level   int // in its Stack
	removed []uint64
	rows    *File
}

func parseChanges(content []byte) (c *Changes, err error) {
	if len(content) < 8 || binary.LittleEndian.Uint64(content) > uint64(len(content)/8-1) || !raw.AreAligned(content, 8) {
		return nil, errors.New("the list of removed keys is incomplete or not aligned")
	}
	end := 8 + 8*binary.LittleEndian.Uint64(content)
	c = &Changes{removed: view[uint64](content[8:end])}
	c.rows, err = Parse(content[end:])
	return c, err
}

// Overlay returns the changes that add or replace the rows of f.
func Overlay(f *File) *Changes { return &Changes{rows: f} }

// Lowest returns those files of a stack that belong to its lowest n levels.
func Lowest(files []*Changes, n int) []*Changes {
	return slices.DeleteFunc(slices.Clone(files), func(c *Changes) bool { return c.level >= n })
}

// A ref locates the row of a key among some files.
type ref struct {
	key       uint64
	file, row int32
}

// removedRow is the row of a ref whose file removes the key.
const removedRow = -1

// batchRefs is about the number of rows that are merged at a time, so that their refs stay in the CPU's cache.
const batchRefs = 4096

// merger merges the keys of some files, which are ordered from the lowest level up.
type merger struct {
	files []*Changes
	refs  []ref
	spare []ref
}

// rows iterates over the rows that the files have in a part, by ascending key. Each batch is valid until the next one.
func (m *merger) rows(part Part) iter.Seq[[]ref] {
	return func(yield func([]ref) bool) {
		batches := m.maxRows(part)/batchRefs + 1
		for i := range batches {
			m.refs = m.refs[:0]
			m.appendMerged(0, len(m.files), Part{part.Index*batches + i, part.Count * batches})
			if !yield(slices.DeleteFunc(m.refs, func(r ref) bool { return r.row == removedRow })) {
				return
			}
		}
	}
}

// maxRows returns the number of rows in a part, including those that higher levels replace or remove.
func (m *merger) maxRows(part Part) (n int) {
	for _, c := range m.files {
		first, end := sparse.Cut(c.rows.keys, part.Count, part.Index)
		n += end - first
	}
	return n
}

// appendMerged appends to m.refs the keys that the files [first, end) have or remove in a part, each from its highest file.
func (m *merger) appendMerged(first, end int, part Part) {
	start := len(m.refs)
	if end-first > 1 {
		m.appendMerged(first, (first+end)/2, part)
		middle := len(m.refs)
		m.appendMerged((first+end)/2, end, part)
		m.mergeRuns(start, middle)
		return
	}
	c := m.files[first]
	from, to := sparse.Cut(c.removed, part.Count, part.Index)
	for _, key := range c.removed[from:to] {
		m.refs = append(m.refs, ref{key, int32(first), removedRow})
	}
	middle := len(m.refs)
	for row, to := sparse.Cut(c.rows.keys, part.Count, part.Index); row < to; row++ {
		m.refs = append(m.refs, ref{c.rows.keys[row], int32(first), int32(row)})
	}
	m.mergeRuns(start, middle)
}

// mergeRuns merges m.refs[start:middle] with the refs after it, which replace those of the same key.
func (m *merger) mergeRuns(start, middle int) {
	if start == middle || middle == len(m.refs) {
		return
	}
	m.spare = append(m.spare[:0], m.refs[start:]...)
	runs, out := m.spare, m.refs[start:]
	lowerEnd := middle - start
	lower, upper, n := 0, lowerEnd, 0
	for ; lower < lowerEnd && upper < len(runs); n++ { // It computes, because a branch would be unpredictable.
		_, isLowerFirst := bits.Sub64(runs[lower].key, runs[upper].key, 0)
		_, isUpperFirst := bits.Sub64(runs[upper].key, runs[lower].key, 0)
		out[n] = runs[upper+(lower-upper)&-int(isLowerFirst)]
		lower += 1 - int(isUpperFirst)
		upper += 1 - int(isLowerFirst)
	}
	n += copy(out[n:], runs[lower:lowerEnd])
	n += copy(out[n:], runs[upper:])
	m.refs = m.refs[:start+n]
}

// builder collects the rows of a new file.
type builder struct {
	keys   []uint64
	values []float32
}

func (b *builder) add(f *File, row int) {
	first := len(b.values)
	b.keys, b.values = append(b.keys, f.keys[row]), slices.Grow(b.values, f.dimension)[:first+f.dimension]
	f.Row(b.values[first:], row)
}

// Merge returns the row file of a part. files must cover the part, ordered from the lowest level up.
func Merge(files []*Changes, part Part) ([]byte, error) {
	m, dimension := merger{files: files}, files[0].rows.dimension
	n := m.maxRows(part)
	all := builder{make([]uint64, 0, n), make([]float32, 0, n*dimension)}
	for refs := range m.rows(part) {
		for _, r := range refs {
			all.add(files[r.file].rows, int(r.row))
		}
	}
	return Encode(all.keys, all.values, dimension)
}

// Diff returns the file of changes that turns the rows that files have in a part into f. It is the inverse of Merge.
func Diff(f *File, files []*Changes, part Part) ([]byte, error) {
	var removed []uint64
	var changed builder
	m := merger{files: files}
	next, row, old := 0, make([]float32, f.dimension), make([]float32, f.dimension)
	for refs := range m.rows(part) {
		for _, r := range refs {
			for ; next < len(f.keys) && f.keys[next] < r.key; next++ {
				changed.add(f, next)
			}
			if next == len(f.keys) || f.keys[next] != r.key {
				removed = append(removed, r.key)
				continue
			}
			if !bytes.Equal(raw.Bytes(f.at(row, next)), raw.Bytes(files[r.file].rows.at(old, int(r.row)))) {
				changed.add(f, next)
			}
			next++
		}
	}
	for ; next < len(f.keys); next++ {
		changed.add(f, next)
	}
	content := append(binary.LittleEndian.AppendUint64(nil, uint64(len(removed))), raw.Bytes(removed)...)
	return Append(content, changed.keys, changed.values, nil, f.dimension)
}
