package rowfile

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
)

// Changes is a view of the difference between a row file and its base. It is immutable.
type Changes struct {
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

// Span is the rows [first, end) of a file.
type Span struct {
	file       *File
	first, end int
}

// Range iterates over the rows of the bundle in dir that are in range i of n equal ranges of keys, in ascending order. It holds
// one file at a time, and stops after an error.
func (t *Table) Range(get Getter, dir string, i, n int) iter.Seq2[Span, error] {
	return func(yield func(Span, error) bool) {
		for index := i * len(t.Files) / n; index*n < (i+1)*len(t.Files); index++ {
			f, _, err := t.Read(get, dir, index)
			if err != nil {
				yield(Span{}, err)
				return
			}
			first, end := sparse.Cut(f.keys, n, i)
			if !yield(Span{f, first, end}, nil) {
				return
			}
		}
	}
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

// addBelow adds the rows of f from row on whose keys are less than key, and returns the next row.
func (b *builder) addBelow(f *File, row int, key uint64) int {
	for ; row < len(f.keys) && f.keys[row] < key; row++ {
		b.add(f, row)
	}
	return row
}

// addRest adds the rows of f from row on.
func (b *builder) addRest(f *File, row int) {
	row = b.addBelow(f, row, math.MaxUint64)
	if row < len(f.keys) {
		b.add(f, row)
	}
}

// Diff returns the file of changes that turns the rows of a base into f.
func Diff(f *File, base iter.Seq2[Span, error]) ([]byte, error) {
	var removed []uint64
	var changed builder
	next, row, old := 0, make([]float32, f.dimension), make([]float32, f.dimension)
	for span, err := range base {
		if err != nil {
			return nil, err
		}
		for i := span.first; i < span.end; i++ {
			key := span.file.keys[i]
			next = changed.addBelow(f, next, key)
			if next == len(f.keys) || f.keys[next] != key {
				removed = append(removed, key)
				continue
			}
			f.Row(row, next)
			span.file.Row(old, i)
			if !bytes.Equal(raw.Bytes(row), raw.Bytes(old)) {
				changed.add(f, next)
			}
			next++
		}
	}
	changed.addRest(f, next)
	content := append(binary.LittleEndian.AppendUint64(nil, uint64(len(removed))), raw.Bytes(removed)...)
	return Append(content, changed.keys, changed.values, nil, f.dimension)
}

// apply is the inverse of Diff. It returns the content of the file.
func (c *Changes) apply(base iter.Seq2[Span, error]) ([]byte, error) {
	var all builder
	next, removed := 0, c.removed
	for span, err := range base {
		if err != nil {
			return nil, err
		}
		numRows := span.end - span.first + len(c.rows.keys) - next
		all.keys, all.values = slices.Grow(all.keys, numRows), slices.Grow(all.values, numRows*c.rows.dimension)
		for i := span.first; i < span.end; i++ {
			key := span.file.keys[i]
			next = all.addBelow(c.rows, next, key)
			if len(removed) > 0 && removed[0] == key {
				removed = removed[1:]
			} else if next == len(c.rows.keys) || c.rows.keys[next] != key {
				all.add(span.file, i)
			}
		}
	}
	all.addRest(c.rows, next)
	return Encode(all.keys, all.values, c.rows.dimension)
}

// Layers is a table that is read from the files of its base and from their changes, without rebuilding its own files. As in a
// Set, the files that the process does not hold are nil.
type Layers struct {
	Base    Set
	Changes []*Changes
}

// ReadRows implements model.RowReader. It fails for a key whose files are nil.
func (l Layers) ReadRows(_ context.Context, dst []float32, keys []uint64, unknown func(index int)) error {
	for i, key := range keys {
		c, f := l.Changes[sparse.Partition(key, len(l.Changes))], l.Base[sparse.Partition(key, len(l.Base))]
		if c == nil || f == nil {
			return fmt.Errorf("rowfile: the files of key %#x are not loaded", key)
		}
		row := dst[i*f.dimension : (i+1)*f.dimension]
		if index := c.rows.Find(key); index >= 0 {
			c.rows.Row(row, index)
		} else if index := f.Find(key); index >= 0 && findKey(c.removed, key) < 0 {
			f.Row(row, index)
		} else {
			clear(row)
			unknown(i)
		}
	}
	return nil
}
