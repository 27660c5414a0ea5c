package rowdisk

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// Copy is a model.RowReader for a table that can only be streamed. The first lookup streams the table once, and keeps
// the rows of the expected keys in a mapped scratch file. A lookup of any other key streams it a second time and keeps
// every row. Expectations therefore affect only the cost, never the result.
type Copy struct {
	// Source streams the table, which has Rows rows of Dimension values.
	Source    func(context.Context) Source
	Rows      int64
	Dimension int
	// Unverified streams at least the rows of a span, for a caller of Sort. It need not check the rows' digest.
	Unverified func(context.Context, rowfile.Span) Source
	// Dir is the directory of scratch files. It defaults to os.TempDir.
	Dir string

	allocate sync.Once // creates expected

	mu       sync.RWMutex // guards the following fields; lookups wait for it while the table is streamed
	expected Filter       // nil if all rows are kept; readers of mu may set bits atomically until mapped is set
	mapped   *mapping     // nil before the first lookup
}

// mapping holds the files of a Copy. They are unmapped when it is no longer reachable.
type mapping struct {
	files rowfile.Set
	holds Filter // nil if it has all rows
}

// Bytes returns the size of the table with float32 values.
func (c *Copy) Bytes() int64 { return rowfile.TableBytes(c.Rows, c.Dimension) }

// WorkingBytes estimates the rows that lookups of some categorical values read. Unless they fit into memory, nearly every lookup waits
// for the disk, because the rows are in the order of their hashes.
func (c *Copy) WorkingBytes(values int64) int64 {
	const valuesPerRow = 8
	return rowfile.TableBytes(min(c.Rows, values/valuesPerRow), c.Dimension)
}

// Expect announces keys that will be looked up. It has no effect after the first lookup. It is safe for concurrent use.
func (c *Copy) Expect(keys []uint64) { c.expect(keys, c.Rows/4) }

// ExpectOnly is Expect for a caller that announces all keys at once. Its memory depends on them instead of the table.
func (c *Copy) ExpectOnly(keys []uint64) { c.expect(keys, int64(len(keys))) }

func (c *Copy) expect(keys []uint64, filterWords int64) {
	c.allocate.Do(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.mapped == nil {
			c.expected = make(Filter, min(filterWords+1, maxFilterWords))
		}
	})
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.mapped != nil || c.expected == nil {
		return
	}
	for _, key := range keys {
		if word, mask := c.expected.locate(key); atomic.LoadUint64(word)&mask != mask {
			atomic.OrUint64(word, mask)
		}
	}
}

// ReadRows implements model.RowReader.
func (c *Copy) ReadRows(ctx context.Context, dst []float32, keys []uint64, unknown func(index int)) error {
	m, err := c.mappingFor(ctx, keys)
	if err != nil {
		return err
	}
	defer runtime.KeepAlive(m)
	return m.files.ReadRows(ctx, dst, keys, unknown)
}

func (c *Copy) mappingFor(ctx context.Context, keys []uint64) (*mapping, error) {
	c.mu.RLock()
	m := c.mapped
	c.mu.RUnlock()
	if m != nil && (m.holds == nil || !slices.ContainsFunc(keys, m.holds.lacks)) {
		return m, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.expected != nil && slices.ContainsFunc(keys, c.expected.lacks) {
		c.expected = nil
	}
	if c.mapped == nil || (c.expected == nil && c.mapped.holds != nil) {
		m, err := c.load(ctx)
		if err != nil {
			return nil, err
		}
		c.mapped = m
	}
	return c.mapped, nil
}

// Sort passes the files of a span to emit, which may use emitBytes of memory. span.Count is the table's rowfile.NumFiles, and
// rows may also have keys of other files. The calls are concurrent and unordered, but may wait for that of the span's first file.
func (c *Copy) Sort(ctx context.Context, rows Source, span rowfile.Span, emitBytes int64, emit Emit) error {
	s := c.sorter(emit)
	s.threads = min(fitting(threadBytes+emitBytes), mostFiles())
	return s.sort(ctx, rows, span.First, span.End)
}

// mostFiles is the number of files that Sort needs at a time. With two per CPU, one is sorted while the other waits for the store.
func mostFiles() int { return 2 * runtime.GOMAXPROCS(0) }

// SortLimit returns the GOMEMLIMIT at which Sort uses all CPUs for a span of that many files.
func SortLimit(files int, emitBytes int64) int64 {
	return 2 * int64(min(files, mostFiles())) * (threadBytes + emitBytes)
}

// Wanted returns the filter of the rows that the next lookup would stream the table for.
func (c *Copy) Wanted() Filter {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.mapped != nil {
		return make(Filter, 1)
	}
	return slices.Clone(c.expected)
}

// Keep saves the first lookup from streaming the table. write must pass each file to keep, possibly concurrently, with its
// verified rows that pass the filter. After a lookup, Keep does nothing.
func (c *Copy) Keep(filter Filter, write func(keep func(i int, content []byte) error) error) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mapped == nil {
		c.expected = filter
		c.mapped, err = c.mapFiles(write)
	}
	return err
}

// load streams the table, and sorts only the expected rows.
func (c *Copy) load(ctx context.Context) (*mapping, error) {
	return c.mapFiles(func(keep func(int, []byte) error) error {
		s := c.sorter(withoutContext(keep))
		return s.sort(ctx, c.expected.apply(c.Source(ctx)), 0, s.files)
	})
}

func (c *Copy) sorter(emit Emit) *sorter {
	return &sorter{dir: c.Dir, dimension: c.Dimension, files: rowfile.NumFiles(c.Rows, c.Dimension), fanOut: maxBuckets, threads: Threads(), emit: emit}
}

// mapFiles maps the files of the expected rows, which write passes to keep, possibly concurrently. It concatenates the
// files, because a process has a limited number of mappings.
func (c *Copy) mapFiles(write func(keep func(i int, content []byte) error) error) (*mapping, error) {
	file, err := Scratch(c.Dir)
	if err != nil {
		return nil, fmt.Errorf("copy the embedding table to disk: %w", err)
	}
	defer file.Close() // The mapping keeps the content.
	m := &mapping{files: make(rowfile.Set, rowfile.NumFiles(c.Rows, c.Dimension)), holds: c.expected}
	extents := make([][2]int64, len(m.files))
	var size atomic.Int64
	err = write(func(i int, content []byte) error {
		padded := int64(len(content)+7) &^ 7 // Keys must be aligned.
		start := size.Add(padded) - padded
		if _, err := file.WriteAt(content, start); err != nil {
			return fmt.Errorf("copy the embedding table to disk: %w", err)
		}
		extents[i] = [2]int64{start, start + int64(len(content))}
		return nil
	})
	if err != nil {
		return nil, err
	}
	content, err := Map(file)
	if err != nil {
		return nil, err
	}
	runtime.AddCleanup(m, func(content []byte) { _ = Unmap(content) }, content) // It fails only for an invalid mapping.
	for i, e := range extents {
		if m.files[i], err = rowfile.Parse(content[e[0]:e[1]]); err != nil {
			return nil, err
		}
	}
	m.files.Index()
	return m, nil
}

// Filter is a Bloom filter whose three bits for a key are in one word. Keys are hashes, so it does not hash them again.
type Filter []uint64

// maxFilterWords limits a filter to 16 MiB. With 10 million keys, such a filter has about 1% false positives.
const maxFilterWords = 2 << 20

func (f Filter) locate(key uint64) (word *uint64, mask uint64) {
	return &f[sparse.Partition(key, len(f))], 1<<(key&63) | 1<<(key>>6&63) | 1<<(key>>12&63)
}

func (f Filter) lacks(key uint64) bool {
	word, mask := f.locate(key)
	return *word&mask != mask
}

// ApplyToFile returns a row file with those rows of content that pass the filter. A nil filter passes all.
func (f Filter) ApplyToFile(content []byte, dimension int) ([]byte, error) {
	if f == nil {
		return content, nil
	}
	file, err := rowfile.Parse(content)
	if err != nil {
		return nil, err
	}
	var keys []uint64
	var values []float32
	row := make([]float32, dimension)
	for i, key := range file.Keys() {
		if !f.lacks(key) {
			file.Row(row, i)
			keys, values = append(keys, key), append(values, row...)
		}
	}
	return rowfile.Encode(keys, values, dimension)
}

// apply returns the rows that pass the filter. A nil filter passes all.
func (f Filter) apply(rows Source) Source {
	if f == nil {
		return rows
	}
	return func(yield func(*sparse.Rows, error) bool) {
		var kept sparse.Rows
		for piece, err := range rows {
			if err != nil {
				yield(nil, err)
				return
			}
			kept.Keys = kept.Keys[:0]
			kept.Values = kept.Values[:0]
			kept.Width = piece.Width
			for i, key := range piece.Keys {
				if !f.lacks(key) {
					kept.Keys, kept.Values = append(kept.Keys, key), append(kept.Values, piece.Row(i)...)
				}
			}
			if !yield(&kept, nil) {
				return
			}
		}
	}
}
