package checkpoint

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math/bits"
	"runtime"
	"slices"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model/sparse"
)

// TablePart is a partition's share of an embedding table. Each chunk holds some rows, sorted by key unless they came
// from a LiveTable. Its layout is columnar and little-endian: the keys, the use counts and the last-update versions as
// uint64, followed by the values as float32.
type TablePart struct {
	Rows int `json:"rows"`
	// Width is the number of values per row: the embedding followed by its optimizer state.
	Width  int     `json:"width"`
	Chunks []Chunk `json:"chunks"`
	// Dir is the directory of the chunks that the job writes for this table, if it is stored incrementally (H5). Only then may
	// chunks have Dir or Omit.
	Dir string `json:"dir,omitempty"`
}

const maxWidth = 1 << 14

func rowBytes(width int) int { return 3*8 + valueBytes*width }

// ChunkRows returns the maximum number of rows of the given width in one chunk.
func ChunkRows(width int) int { return chunkBytes / rowBytes(width) }

func (t *TablePart) add(chunk Chunk) {
	t.Chunks = append(t.Chunks, chunk)
	t.Rows += t.RowsOf(chunk)
}

// RowsOf returns the number of rows that one of the table's chunks contributes.
func (t TablePart) RowsOf(chunk Chunk) int {
	return chunk.Bytes/rowBytes(t.Width) - chunk.Omitted().Len()
}

// Omitted returns the rows that Omit marks.
func (c Chunk) Omitted() sparse.RowSet {
	omitted, _ := sparse.ParseRowSet(c.Omit) // Reading the manifest has validated it.
	return omitted
}

// NumRows returns the number of rows of a table in all partitions, or 0 if the checkpoint has no such table.
func (m *Manifest) NumRows(table int) (rows uint64) {
	for _, part := range m.Parts {
		if table < len(part.Tables) {
			rows += uint64(part.Tables[table].Rows)
		}
	}
	return rows
}

func (t TablePart) validate() error {
	if t.Rows < 0 || t.Width < 0 || t.Width > maxWidth {
		return fmt.Errorf("invalid table size: %d rows, %d values per row", t.Rows, t.Width)
	}
	size, remaining := rowBytes(t.Width), t.Rows
	for i, chunk := range t.Chunks {
		if chunk.Bytes <= 0 || chunk.Bytes > chunkBytes || chunk.Bytes%size != 0 || !isDigest(chunk.SHA256) {
			return fmt.Errorf("invalid chunk %d (digest %q, %d bytes): expected a SHA-256 digest and a multiple of the row size, %d bytes",
				i, chunk.SHA256, chunk.Bytes, size)
		}
		omitted, err := sparse.ParseRowSet(chunk.Omit)
		if err != nil || omitted.End() > chunk.Bytes/size || (t.Dir == "" && chunk.Dir+chunk.Omit != "") {
			return fmt.Errorf("chunk %d has an invalid directory or list of omitted rows", i)
		}
		remaining -= chunk.Bytes/size - omitted.Len()
	}
	if remaining != 0 {
		return fmt.Errorf("the table is missing %d of %d rows", remaining, t.Rows)
	}
	return nil
}

// sortedIndexes returns the indexes of keys, sorted by key.
func sortedIndexes(keys []uint64) []int {
	order := make([]int, len(keys))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(keys[a], keys[b]) })
	return order
}

// splitRows sorts rows by key and splits them into chunks. Boundaries depend on the keys (content-defined chunking), so
// inserting a row changes only the chunk it falls into, and the others are deduplicated.
func splitRows(rows *sparse.Rows) iter.Seq[*sparse.Rows] {
	return func(yield func(*sparse.Rows) bool) {
		order := sortedIndexes(rows.Keys)
		limit := ChunkRows(rows.Width)
		// One key in 2^k is a boundary. The mean chunk size is about a quarter of the limit, so few chunks reach it.
		k := bits.Len(uint(max(limit/4, 1))) - 1
		piece := TablePart{Width: rows.Width}.newRows(0)
		for i, index := range order {
			piece.Keys = append(piece.Keys, rows.Keys[index])
			piece.Counts = append(piece.Counts, rows.Counts[index])
			piece.Used = append(piece.Used, rows.Used[index])
			piece.Values = append(piece.Values, rows.Row(index)...)
			// Neighboring keys share their high bits, but the low bits are effectively random.
			isBoundary := bits.TrailingZeros64(rows.Keys[index]) >= k
			if isBoundary || len(piece.Keys) == limit || i+1 == len(order) {
				if !yield(&piece) {
					return
				}
				piece.Keys = piece.Keys[:0]
				piece.Counts = piece.Counts[:0]
				piece.Used = piece.Used[:0]
				piece.Values = piece.Values[:0]
			}
		}
	}
}

// encodeRows appends the chunk encoding of rows to raw.
func encodeRows(raw []byte, rows *sparse.Rows) []byte {
	for _, column := range [][]uint64{rows.Keys, rows.Counts, rows.Used} {
		raw = append(raw, wire.Bytes(column)...)
	}
	return append(raw, wire.Bytes(rows.Values)...)
}

// decodeRows decodes a chunk without the omitted rows into rows, starting at row index first.
func decodeRows(raw []byte, omitted sparse.RowSet, rows *sparse.Rows, first int) {
	n, start := len(raw)/rowBytes(rows.Width), 0
	copyUpTo := func(end int) {
		for i, column := range [...][]uint64{rows.Keys, rows.Counts, rows.Used} {
			copy(wire.Bytes(column[first:first+end-start]), raw[8*(i*n+start):])
		}
		copy(wire.Bytes(rows.Values[first*rows.Width:(first+end-start)*rows.Width]), raw[3*8*n+valueBytes*start*rows.Width:])
		first, start = first+end-start, end+1
	}
	for row := range omitted.All() {
		copyUpTo(int(row))
	}
	copyUpTo(n)
}

// Source streams a table's rows, one piece per chunk. It prefetches chunks into reused buffers.
func (m *Manifest) Source(ctx context.Context, store blob.Store, t TablePart) Source {
	return func(yield func(*sparse.Rows, error) bool) {
		d := newDecoders(min(runtime.GOMAXPROCS(0), len(t.Chunks)))
		defer d.close()
		buffers := sync.Pool{New: func() any { return new(sparse.Rows) }}
		read := func(ctx context.Context, i int) (rows *sparse.Rows, err error) {
			chunk := t.Chunks[i]
			err = d.load(ctx, store, m.Training, chunkRead{chunk: chunk, consume: func(raw []byte) {
				rows = buffers.Get().(*sparse.Rows)
				*rows = t.resize(*rows, t.RowsOf(chunk))
				decodeRows(raw, chunk.Omitted(), rows, 0)
			}})
			return rows, err
		}
		size := func(i int) int64 { return int64(t.Chunks[i].Bytes) }
		for rows, err := range readahead.InOrder(ctx, len(t.Chunks), size, read) {
			if err != nil {
				yield(nil, fmt.Errorf("checkpoint: %s: %w", m.Key(), err))
				return
			}
			if !yield(rows, nil) {
				return
			}
			buffers.Put(rows)
		}
	}
}

// resize returns a buffer for the given number of rows, reusing the memory of old if it is large enough.
func (t TablePart) resize(old sparse.Rows, rows int) sparse.Rows {
	return sparse.Rows{
		Keys: sparse.Resize(old.Keys, rows), Counts: sparse.Resize(old.Counts, rows), Used: sparse.Resize(old.Used, rows),
		Width: t.Width, Values: sparse.Resize(old.Values, rows*t.Width),
	}
}

// newRows allocates zeroed rows of the table's width.
func (t TablePart) newRows(rows int) sparse.Rows {
	return sparse.Rows{
		Keys: make([]uint64, rows), Counts: make([]uint64, rows), Used: make([]uint64, rows),
		Width: t.Width, Values: make([]float32, rows*t.Width),
	}
}

// appendTableReads appends a read for each chunk of a table. A nil target means verify only.
func (p Part) appendTableReads(reads []chunkRead, table int, target *sparse.Rows) []chunkRead {
	t, first := p.Tables[table], 0
	for _, chunk := range t.Chunks {
		next := chunkRead{name: fmt.Sprintf("partition %d, table %d", p.Partition, table), chunk: chunk}
		if target != nil {
			offset := first
			next.consume = func(raw []byte) { decodeRows(raw, chunk.Omitted(), target, offset) }
		}
		first += t.RowsOf(chunk)
		reads = append(reads, next)
	}
	return reads
}
