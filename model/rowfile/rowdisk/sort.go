// Package rowdisk writes and maps the files of package rowfile on a local disk. [Sort] turns a stream of rows into files
// in bounded memory, and [Copy] looks up the rows of a table that can only be streamed.
package rowdisk

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"iter"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// Source streams rows in any order. It sets Keys, Width and Values; values of a row beyond the table's dimension are
// ignored. Each piece is valid until the next one.
type Source = iter.Seq2[*sparse.Rows, error]

const (
	// maxBuckets bounds the open files and buffers of one level of Sort. One level sorts 8 GiB, and two sort 4 TiB.
	maxBuckets = 512
	// blockValues is the number of values that a bucket buffers before it writes them.
	blockValues = 8 << 10
	// threadBytes is the most memory that one thread needs to sort a file, or to divide rows among the buckets.
	threadBytes = 48 << 20
)

// Threads returns the number of files that can be sorted at the same time: one per CPU, within half of GOMEMLIMIT.
func Threads() int { return min(fitting(threadBytes), runtime.GOMAXPROCS(0)) }

// fitting returns how many buffers of a size fit into half of GOMEMLIMIT, or 1 if none does.
func fitting(bytes int64) int {
	limit := debug.SetMemoryLimit(-1) // A negative argument only queries the limit.
	return int(max(limit/2/bytes, 1))
}

// Sort divides rows into the given number of files, and passes each to emit, in order. It reads rows once, spills them
// to dir, and then holds one file in memory at a time. The content is valid until emit returns.
func Sort(ctx context.Context, dir string, rows Source, dimension, files int, emit func(i int, content []byte) error) error {
	s := sorter{dir: dir, dimension: dimension, files: files, fanOut: maxBuckets, emit: withoutContext(emit)}
	return s.sort(ctx, rows, 0, files)
}

// SortDistinct is like Sort, but accepts several rows for a key if they are equal.
func SortDistinct(ctx context.Context, dir string, rows Source, dimension, files int, emit func(i int, content []byte) error) error {
	s := sorter{dir: dir, dimension: dimension, files: files, fanOut: maxBuckets, emit: withoutContext(emit), mergesEqual: true}
	return s.sort(ctx, rows, 0, files)
}

// Emit receives file i of a table. The content is valid until it returns. ctx ends when any file fails.
type Emit = func(ctx context.Context, i int, content []byte) error

func withoutContext(emit func(i int, content []byte) error) Emit {
	return func(_ context.Context, i int, content []byte) error { return emit(i, content) }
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
	emit                     Emit
	mergesEqual              bool
	// threads is the number of buckets that are sorted concurrently. Above 1, calls of emit are concurrent and unordered.
	threads int

	// Buffers. Each thread has its own sorter.
	keys    []uint64
	values  []float32
	order   []uint32
	content []byte
}

// sort emits the files [first, end), given all their rows. It ignores other rows.
func (s *sorter) sort(ctx context.Context, rows Source, first, end int) error {
	if end-first == 1 {
		return s.sortFile(ctx, rows, first)
	}
	span := (end - first + s.fanOut - 1) / s.fanOut // files per bucket
	buckets := make([]bucket, (end-first+span-1)/span)
	defer func() {
		for i := range buckets {
			buckets[i].close()
		}
	}()
	if err := s.divide(ctx, rows, division{first: first, end: end, span: span, buckets: buckets}); err != nil {
		return err
	}
	var taken atomic.Int64
	drain := func(ctx context.Context, s *sorter) error {
		for {
			i := int(taken.Add(1)) - 1
			if i >= len(buckets) {
				return nil
			}
			if err := context.Cause(ctx); err != nil {
				return err
			}
			s.reserve((buckets[i].spilled + len(buckets[i].last.Keys)) / min(span, end-first-i*span))
			if err := s.sort(ctx, buckets[i].rows(s.dimension), first+i*span, min(first+(i+1)*span, end)); err != nil {
				return err
			}
			buckets[i].close()
		}
	}
	if s.threads <= 1 {
		return drain(ctx, s)
	}
	group, ctx := errgroup.WithContext(ctx)
	for range s.threads {
		own := &sorter{dir: s.dir, dimension: s.dimension, files: s.files, fanOut: s.fanOut, emit: s.emit, mergesEqual: s.mergesEqual}
		group.Go(func() error { return drain(ctx, own) })
	}
	return group.Wait()
}

// reserve sizes the buffers for a file of about numRows rows. Growing them row by row would take twice the memory.
func (s *sorter) reserve(numRows int) {
	if numRows > cap(s.keys) {
		n := numRows + numRows/32 // Files differ slightly in size.
		s.keys, s.values, s.order = make([]uint64, 0, n), make([]float32, 0, n*s.dimension), make([]uint32, 0, n)
		s.content = make([]byte, 0, rowfile.TableBytes(int64(n), s.dimension))
	}
}

// sortFile sorts the rows of one file in memory, and emits it.
func (s *sorter) sortFile(ctx context.Context, rows Source, file int) (err error) {
	d := s.dimension
	s.keys, s.values, s.order = s.keys[:0], s.values[:0], s.order[:0]
	for piece, err := range rows {
		if err != nil {
			return err
		}
		for i, key := range piece.Keys {
			if sparse.Partition(key, s.files) == file {
				s.keys, s.values, s.order = append(s.keys, key), append(s.values, piece.Row(i)[:d]...), append(s.order, uint32(len(s.order)))
			}
		}
	}
	sparse.SortKeys(s.keys, s.order)
	row := func(i int) []byte { return raw.Bytes(s.values[int(s.order[i])*d:][:d]) }
	distinct := 0
	for i, key := range s.keys {
		if i == 0 || key != s.keys[distinct-1] {
			s.keys[distinct], s.order[distinct] = key, s.order[i]
			distinct++
		} else if !s.mergesEqual || !bytes.Equal(row(i), row(distinct-1)) {
			return &DuplicateError{key}
		}
	}
	if s.content, err = rowfile.Append(s.content[:0], s.keys[:distinct], s.values, s.order[:distinct], d); err != nil {
		return err
	}
	return s.emit(ctx, file, s.content)
}

// bucket holds unsorted rows: some in memory, and the others in blocks on disk. A block is its length as uint64,
// followed by the output of Encode, so that spilling needs no more space than the result.
type bucket struct {
	last sparse.Rows

	mu      sync.Mutex // guards the following fields while rows are divided
	file    *os.File   // nil until the first block
	bytes   int64
	blocks  int
	spilled int // rows
}

// rows streams the rows of the bucket. It may be called once.
func (b *bucket) rows(dimension int) Source {
	return func(yield func(*sparse.Rows, error) bool) {
		piece := &sparse.Rows{Keys: b.last.Keys, Width: dimension, Values: b.last.Values}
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
