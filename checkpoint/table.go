package checkpoint

import (
	"context"
	"fmt"
	"iter"
	"math/bits"
	"runtime"
	"slices"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// TablePart is what a partition has of a sparse table. The raw bytes of its chunks, all little-endian, hold some rows each, by
// key unless they came from a LiveTable: first all keys, then how often records named each, then the version that last changed it, uint64 each, then all values,
// float32.
type TablePart struct {
	Rows int `json:"rows"`
	// Width is the number of values in a row: what a model reads, then the optimizer's state.
	Width  int     `json:"width"`
	Chunks []Chunk `json:"chunks"`
}

const maxWidth = 1 << 14

func rowBytes(width int) int { return 3*8 + valueBytes*width }

// ChunkRows is the greatest number of rows of some values in a chunk.
func ChunkRows(width int) int { return chunkBytes / rowBytes(width) }

func (t *TablePart) add(chunk Chunk) {
	t.Chunks = append(t.Chunks, chunk)
	t.Rows += t.RowsOf(chunk)
}

// RowsOf is the number of rows in a chunk of the table.
func (t TablePart) RowsOf(chunk Chunk) int { return chunk.Bytes / rowBytes(t.Width) }

func (t TablePart) validate() error {
	if t.Rows < 0 || t.Width < 0 || t.Width > maxWidth {
		return fmt.Errorf("invalid table size: %d rows, %d values per row", t.Rows, t.Width)
	}
	size, left := rowBytes(t.Width), t.Rows
	for i, chunk := range t.Chunks {
		if chunk.Bytes <= 0 || chunk.Bytes > chunkBytes || chunk.Bytes%size != 0 || !isDigest(chunk.SHA256) {
			return fmt.Errorf("invalid chunk %d (digest %q, %d bytes): expected a SHA-256 digest and a multiple of the row size, %d bytes", i, chunk.SHA256, chunk.Bytes, size)
		}
		left -= chunk.Bytes / size
	}
	if left != 0 {
		return fmt.Errorf("the table is missing %d of %d rows", left, t.Rows)
	}
	return nil
}

// byKey returns the places of keys in ascending order.
func byKey(keys []uint64) []int {
	order := make([]int, len(keys))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int {
		if keys[a] < keys[b] {
			return -1
		}
		return 1 // keys are distinct
	})
	return order
}

// cutRows divides rows that are in memory into those of each chunk, by key. Where a chunk ends is decided by the keys at its border, so a
// new row changes the chunk it falls into and no other, and the others need not be stored again.
func cutRows(rows *sparse.Rows) iter.Seq[*sparse.Rows] {
	return func(yield func(*sparse.Rows) bool) {
		order := byKey(rows.Keys)
		limit := ChunkRows(rows.Width)
		// One key in 2^k ends a chunk, a quarter of the limit on average, so that few chunks reach it.
		k := bits.Len(uint(max(limit/4, 1))) - 1
		piece := TablePart{Width: rows.Width}.room(0)
		for i, place := range order {
			piece.Keys, piece.Counts, piece.Used = append(piece.Keys, rows.Keys[place]), append(piece.Counts, rows.Counts[place]), append(piece.Used, rows.Used[place])
			piece.Values = append(piece.Values, rows.Row(place)...)
			// The upper bits of keys are all but equal here; the lowest are as good as random.
			ends := bits.TrailingZeros64(rows.Keys[place]) >= k
			if ends || len(piece.Keys) == limit || i+1 == len(order) {
				if !yield(&piece) {
					return
				}
				piece.Keys, piece.Counts, piece.Used, piece.Values = piece.Keys[:0], piece.Counts[:0], piece.Used[:0], piece.Values[:0]
			}
		}
	}
}

// encodeRows appends the raw bytes of a chunk.
func encodeRows(raw []byte, rows *sparse.Rows) []byte {
	for _, column := range [][]uint64{rows.Keys, rows.Counts, rows.Used} {
		raw = append(raw, wire.Bytes(column)...)
	}
	return append(raw, wire.Bytes(rows.Values)...)
}

// decodeRows writes the rows of a chunk to their places from first on.
func decodeRows(raw []byte, rows *sparse.Rows, first int) {
	n := len(raw) / rowBytes(rows.Width)
	for _, column := range [][]uint64{rows.Keys, rows.Counts, rows.Used} {
		raw = raw[copy(wire.Bytes(column[first:first+n]), raw):]
	}
	copy(wire.Bytes(rows.Values[first*rows.Width:(first+n)*rows.Width]), raw)
}

// Source returns the rows of a table's chunks, one piece for each. It reads some ahead, each in memory that is used again.
func (m *Manifest) Source(ctx context.Context, store blob.Store, t TablePart) Source {
	return func(yield func(*sparse.Rows, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var reading sync.WaitGroup
		defer reading.Wait()
		defer cancel()
		readers := make([]rowReader, min(runtime.GOMAXPROCS(0), len(t.Chunks)))
		for i := range readers {
			readers[i] = rowReader{read: make(chan error), used: make(chan struct{})}
			reading.Go(func() { readers[i].run(ctx, store, m.Training, t, i, len(readers)) })
		}
		for i := range t.Chunks {
			r := &readers[i%len(readers)]
			var err error
			select {
			case err = <-r.read:
			case <-ctx.Done():
				err = ctx.Err()
			}
			if err != nil {
				yield(nil, fmt.Errorf("checkpoint: %s: %w", m.Key(), err))
				return
			}
			if !yield(&r.rows, nil) {
				return
			}
			select {
			case r.used <- struct{}{}:
			case <-ctx.Done(): // The next round says so.
			}
		}
	}
}

// rowReader reads every so many chunks of a table.
type rowReader struct {
	rows sparse.Rows
	read chan error    // gets a value when rows are there
	used chan struct{} // and when they are no longer needed
}

func (r *rowReader) run(ctx context.Context, store blob.Store, training string, t TablePart, first, every int) {
	var chunks chunkReader
	defer chunks.close()
	for i := first; i < len(t.Chunks); i += every {
		raw, err := chunks.read(ctx, store, training, t.Chunks[i], nil)
		if err == nil {
			r.rows = t.resize(r.rows, len(raw)/rowBytes(t.Width))
			decodeRows(raw, &r.rows, 0)
		}
		select {
		case r.read <- err:
		case <-ctx.Done():
			return
		}
		select {
		case <-r.used:
		case <-ctx.Done():
			return
		}
	}
}

// resize returns memory for a number of rows: that of others, if they had as many.
func (t TablePart) resize(old sparse.Rows, rows int) sparse.Rows {
	return sparse.Rows{
		Keys: sparse.Resize(old.Keys, rows), Counts: sparse.Resize(old.Counts, rows), Used: sparse.Resize(old.Used, rows),
		Width: t.Width, Values: sparse.Resize(old.Values, rows*t.Width),
	}
}

// room returns empty rows of the table's width.
func (t TablePart) room(rows int) sparse.Rows {
	return sparse.Rows{
		Keys: make([]uint64, rows), Counts: make([]uint64, rows), Used: make([]uint64, rows),
		Width: t.Width, Values: make([]float32, rows*t.Width),
	}
}

// tablePieces appends the chunks of a table, whose rows go to target; nowhere if that is nil.
func (p Part) tablePieces(pieces []piece, table int, target *sparse.Rows) []piece {
	t, first := p.Tables[table], 0
	for _, chunk := range t.Chunks {
		next := piece{name: fmt.Sprintf("partition %d, table %d", p.Partition, table), chunk: chunk}
		if target != nil {
			at := first
			next.take = func(raw []byte) { decodeRows(raw, target, at) }
		}
		first += t.RowsOf(chunk)
		pieces = append(pieces, next)
	}
	return pieces
}
