package reader

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/model/sparse"
	"github.com/weir-ml/weir/internal/serve/rowserver"
	"github.com/weir-ml/weir/model"
)

// Checkpoint is the result of Open.
type Checkpoint struct {
	Manifest *checkpoint.Manifest
	Bundle   *model.Bundle
	Model    *model.Model
}

// Chunked is an immutable part of a checkpoint's embedding table, with one block of rows for each chunk. The table of a
// later checkpoint shares the blocks of unchanged chunks, and most of the index (SH5). It is a model.RowReader.
type Chunked struct {
	dimension int
	blocks    map[string]*block // by chunk digest
	// base indexes the key lists that the table had when the index was last rebuilt. recent indexes the key lists added
	// since then.
	base, recent level
}

// block holds the rows of a chunk that belong to the part.
type block struct {
	keys   []uint64
	keysID [sha256.Size]byte // Most updates change the values of a chunk but not its keys.
	values []float32
	digest sparse.Digest
}

// level is an index and the blocks that it refers to. A block is nil if its key list no longer exists.
type level struct {
	*keyIndex
	blocks []*block
}

// keyIndex maps keys to their positions in a sequence of key lists.
type keyIndex struct {
	slots     sparse.Index
	locations []location // by slot
	lists     map[[sha256.Size]byte]int
}

type location struct{ block, row uint32 }

func newLevel(blocks []*block) level {
	rows := 0
	for _, b := range blocks {
		rows += len(b.keys)
	}
	x := &keyIndex{locations: make([]location, 0, rows), lists: make(map[[sha256.Size]byte]int)}
	x.slots.Reserve(rows)
	for i, b := range blocks {
		x.lists[b.keysID] = i
		for row, key := range b.keys {
			if _, inserted := x.slots.Insert(key); inserted {
				x.locations = append(x.locations, location{uint32(i), uint32(row)})
			}
		}
	}
	return level{x, blocks}
}

// find returns the values that start with a key's row, or nil.
func (l level) find(key uint64, dimension int) []float32 {
	slot := l.slots.Find(key)
	if slot < 0 {
		return nil
	}
	at := l.locations[slot]
	if b := l.blocks[at.block]; b != nil {
		return b.values[int(at.row)*dimension:]
	}
	return nil
}

// ReadRows implements model.RowReader for the keys of the table's part.
func (t *Chunked) ReadRows(_ context.Context, dst []float32, keys []uint64, unknown func(index int)) error {
	d := t.dimension
	for i, key := range keys {
		row := t.base.find(key, d)
		if row == nil {
			row = t.recent.find(key, d)
		}
		if row == nil {
			clear(dst[i*d:][:d])
			unknown(i)
		}
		copy(dst[i*d:][:d], row)
	}
	return nil
}

// index builds the levels. It keeps the base index of earlier while at most a quarter of the rows are outside it.
func (t *Chunked) index(blocks []*block, earlier *Chunked) {
	var recent []*block
	if earlier.base.keyIndex != nil {
		t.base = level{earlier.base.keyIndex, make([]*block, len(earlier.base.blocks))}
		rows, recentRows := 0, 0
		for _, b := range blocks {
			rows += len(b.keys)
			if i, ok := t.base.lists[b.keysID]; ok {
				t.base.blocks[i] = b
			} else {
				recent, recentRows = append(recent, b), recentRows+len(b.keys)
			}
		}
		if 4*recentRows <= rows {
			t.recent = newLevel(recent)
			return
		}
	}
	t.base, t.recent = newLevel(blocks), newLevel(nil)
}

// ChunkedSize estimates the memory of a Chunked table, assuming uniform keys.
type ChunkedSize struct {
	// Whole is the size of the whole table, Part is the size of the part, and Shared is the size of the blocks that already exist.
	Whole, Part, Shared int64
}

// indexBytesPerRow covers a key's location and its entries in a sparse.Index that is a quarter full.
const indexBytesPerRow = 8 + 64

// ReadChunked loads the checkpoint's dense parameters into its bundle, and returns a part of its table. earlier is the
// same part of another checkpoint, or nil. ReadChunked calls reserve, and then fetches only the chunks that earlier
// lacks.
//
// Every chunk is verified against the manifest. The model digest can be verified only if the part is the whole table.
func (c Checkpoint) ReadChunked(
	ctx context.Context, store blob.Store, part rowserver.Part, earlier *Chunked, reserve func(ChunkedSize) error,
) (*Chunked, error) {
	if earlier == nil {
		earlier = new(Chunked)
	}
	d := c.Model.Tables()[0].Dimension
	t := &Chunked{dimension: d, blocks: make(map[string]*block)}
	size := ChunkedSize{Whole: NumRows(c.Manifest) * int64(8+4*d+indexBytesPerRow)}
	size.Part = size.Whole / int64(part.Count)
	var blocks []*block
	var changed []checkpoint.TablePart
	for p, end := part.Overlap(len(c.Manifest.Parts)); p < end; p++ {
		table, err := c.Manifest.Table(ctx, store, 0, p)
		if err != nil {
			return nil, err
		}
		if table.Rows > 0 && table.Width < d {
			return nil, fmt.Errorf("checkpoint %s: embedding dimension mismatch: expected %d, got %d: %w",
				c.Manifest.Key(), d, table.Width, checkpoint.ErrDamaged)
		}
		missing := checkpoint.TablePart{Width: table.Width}
		for _, chunk := range table.Chunks {
			if b := earlier.blocks[chunk.SHA256]; b != nil {
				t.blocks[chunk.SHA256], blocks = b, append(blocks, b)
				size.Shared += int64(len(b.keys) * (8 + 4*d))
			} else {
				missing.Chunks = append(missing.Chunks, chunk)
			}
		}
		changed = append(changed, missing)
	}
	if err := reserve(size); err != nil {
		return nil, err
	}
	if err := ReadLarge(ctx, store, c.Manifest, c.Bundle, c.Model); err != nil {
		return nil, err
	}
	first, _ := part.Overlap(len(c.Manifest.Parts))
	for i, table := range changed {
		next := 0
		partition := rowserver.Part{Index: first + i, Count: len(c.Manifest.Parts)}
		for rows, err := range c.Manifest.Source(ctx, store, table) {
			if err != nil {
				return nil, err
			}
			if slices.ContainsFunc(rows.Keys, func(key uint64) bool { return !partition.Has(key) }) { // Another shard would miss it.
				return nil, fmt.Errorf("checkpoint %s: partition %d has a key of another partition: %w",
					c.Manifest.Key(), partition.Index, checkpoint.ErrDamaged)
			}
			b := newBlock(rows, part, d)
			t.blocks[table.Chunks[next].SHA256], blocks = b, append(blocks, b)
			next++
		}
	}
	var digest sparse.Digest
	for _, b := range blocks {
		digest.Join(b.digest)
	}
	if want := c.Bundle.ParametersDigest(); part.Count == 1 && c.Model.Digest(c.Bundle.Parameters, digest) != want {
		return nil, fmt.Errorf("checkpoint %s: its content does not have the model digest %.12s…: %w", c.Manifest.Key(), want, checkpoint.ErrDamaged)
	}
	t.index(blocks, earlier)
	return t, nil
}

func newBlock(rows *sparse.Rows, part rowserver.Part, dimension int) *block {
	n := 0
	for _, key := range rows.Keys {
		if part.Has(key) {
			n++
		}
	}
	b := &block{keys: make([]uint64, 0, n), values: make([]float32, 0, n*dimension)}
	var h sparse.Hasher
	for i, key := range rows.Keys {
		if !part.Has(key) {
			continue
		}
		row := rows.Row(i)[:dimension]
		b.keys, b.values = append(b.keys, key), append(b.values, row...)
		if part.Count == 1 {
			h.Add(&b.digest, key, row)
		}
	}
	b.keysID = sha256.Sum256(raw.Bytes(b.keys))
	return b
}
