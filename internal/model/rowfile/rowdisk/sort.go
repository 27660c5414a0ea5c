// Package rowdisk writes and maps the files of package rowfile on a local disk. [Sort] turns a stream of rows into files
// in bounded memory, and [Copy] looks up the rows of a table that can only be streamed.
package rowdisk

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/model/rowfile"
	"github.com/weir-ml/weir/internal/model/sparse"
)

// Source streams rows in any order. It sets Keys, Width and Values; values of a row beyond the table's dimension are
// ignored. Each piece is valid until the next one.
type Source = iter.Seq2[*sparse.Rows, error]

const (
	// maxBuckets bounds the open files and buffers of one level of Sort. One level sorts 8 GiB, and two sort 4 TiB.
	maxBuckets = 512
	// blockValues is the number of values that a bucket buffers before it writes them.
	blockValues = 8 << 10
)

// Sort divides rows into the given number of files, and passes each to emit, in order. It reads rows once, spills them
// to dir, and then holds one file in memory at a time.
func Sort(ctx context.Context, dir string, rows Source, dimension, files int, emit func(i int, content []byte) error) error {
	s := sorter{dir: dir, dimension: dimension, files: files, fanOut: maxBuckets, emit: emit}
	return s.sort(ctx, rows, 0, files)
}

// SortDistinct is like Sort, but accepts several rows for a key if they are equal.
func SortDistinct(ctx context.Context, dir string, rows Source, dimension, files int, emit func(i int, content []byte) error) error {
	s := sorter{dir: dir, dimension: dimension, files: files, fanOut: maxBuckets, emit: emit, mergesEqual: true}
	return s.sort(ctx, rows, 0, files)
}

// DuplicateError reports a key that has several rows.
type DuplicateError struct{ Key uint64 }

func (e *DuplicateError) Error() string {
	return fmt.Sprintf("rowfile: the table has two rows for the key %#x", e.Key)
}

// sorter is an external distribution sort.
type sorter struct {
	dir                      string
	dimension, files, fanOut int
	emit                     func(i int, content []byte) error
	mergesEqual              bool

	// Buffers of sortFile.
	order          []position
	keys           []uint64
	values, sorted []float32
}

type position struct {
	key uint64
	row int
}

// sort emits the files [first, end), given all their rows.
func (s *sorter) sort(ctx context.Context, rows Source, first, end int) error {
	if end-first == 1 {
		return s.sortFile(rows, first)
	}
	span := (end - first + s.fanOut - 1) / s.fanOut // files per bucket
	buckets := make([]bucket, (end-first+span-1)/span)
	defer func() {
		for i := range buckets {
			buckets[i].close()
		}
	}()
	for piece, err := range rows {
		if err = cmp.Or(err, context.Cause(ctx)); err != nil {
			return err
		}
		for i, key := range piece.Keys {
			b := &buckets[(sparse.Partition(key, s.files)-first)/span]
			b.keys, b.values = append(b.keys, key), append(b.values, piece.Row(i)[:s.dimension]...)
			if len(b.values) >= blockValues {
				if err := b.spill(s.dir, s.dimension); err != nil {
					return fmt.Errorf("sort the embedding table on disk: %w", err)
				}
			}
		}
	}
	for i := range buckets {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		if err := s.sort(ctx, buckets[i].rows(s.dimension), first+i*span, min(first+(i+1)*span, end)); err != nil {
			return err
		}
		buckets[i].close()
	}
	return nil
}

// sortFile sorts the rows of one file in memory, and emits it.
func (s *sorter) sortFile(rows Source, file int) error {
	d := s.dimension
	s.order, s.values = s.order[:0], s.values[:0]
	for piece, err := range rows {
		if err != nil {
			return err
		}
		for i, key := range piece.Keys {
			s.order, s.values = append(s.order, position{key, len(s.order)}), append(s.values, piece.Row(i)[:d]...)
		}
	}
	slices.SortFunc(s.order, func(a, b position) int { return cmp.Compare(a.key, b.key) })
	s.keys, s.sorted = sparse.Resize(s.keys, len(s.order))[:0], sparse.Resize(s.sorted, len(s.values))[:0]
	for i, p := range s.order {
		row := s.values[p.row*d:][:d]
		if i == 0 || p.key != s.order[i-1].key {
			s.keys, s.sorted = append(s.keys, p.key), append(s.sorted, row...)
		} else if !s.mergesEqual || !bytes.Equal(raw.Bytes(row), raw.Bytes(s.sorted[len(s.sorted)-d:])) {
			return &DuplicateError{p.key}
		}
	}
	content, err := rowfile.Encode(s.keys, s.sorted, d)
	if err != nil {
		return err
	}
	return s.emit(file, content)
}

// bucket holds unsorted rows: the latest in memory, and the others in blocks on disk. A block is its length as uint64,
// followed by the output of Encode, so that spilling needs no more space than the result.
type bucket struct {
	keys   []uint64
	values []float32
	file   *os.File // nil until the first block
	blocks int
}

func (b *bucket) spill(dir string, dimension int) (err error) {
	if b.file == nil {
		if b.file, err = Scratch(dir); err != nil {
			return err
		}
	}
	block, err := rowfile.Encode(b.keys, b.values, dimension)
	if err != nil {
		return err
	}
	b.keys, b.values, b.blocks = b.keys[:0], b.values[:0], b.blocks+1
	_, err = b.file.Write(append(binary.LittleEndian.AppendUint64(nil, uint64(len(block))), block...))
	return err
}

// rows streams the rows of the bucket. It may be called once.
func (b *bucket) rows(dimension int) Source {
	return func(yield func(*sparse.Rows, error) bool) {
		piece := &sparse.Rows{Keys: b.keys, Width: dimension, Values: b.values}
		if !yield(piece, nil) || b.file == nil {
			return
		}
		blocks := io.NewSectionReader(b.file, 0, 1<<62)
		var buffer []byte
		for range b.blocks {
			f, err := readBlock(blocks, &buffer)
			if err != nil {
				yield(nil, fmt.Errorf("sort the embedding table on disk: %w", err))
				return
			}
			if !yield(f.Slice(piece, 0, len(f.Keys())), nil) {
				return
			}
		}
	}
}

func readBlock(r io.Reader, buffer *[]byte) (*rowfile.File, error) {
	var size uint64
	if err := binary.Read(r, binary.LittleEndian, &size); err != nil {
		return nil, err
	}
	if size > rowfile.MaxFileBytes {
		return nil, fmt.Errorf("invalid block size %d", size)
	}
	*buffer = sparse.Resize(*buffer, int(size))
	if _, err := io.ReadFull(r, *buffer); err != nil {
		return nil, err
	}
	return rowfile.Parse(*buffer)
}

func (b *bucket) close() {
	if b.file != nil {
		_ = b.file.Close() // Its content is no longer needed.
	}
	*b = bucket{}
}
