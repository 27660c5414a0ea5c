package reader

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/sparse"
)

// Checkpoint is the result of Open.
type Checkpoint struct {
	Manifest *checkpoint.Manifest
	Bundle   *model.Bundle
	Model    *model.Model
}

// Chunked is an immutable part of a checkpoint's embedding table, with one block of rows for each chunk. The table of a
// later checkpoint shares the rows of the chunks that it keeps, and most of the index (SH5). It is a model.RowReader.
type Chunked struct {
	dimension int
	blocks    map[string]*block // by chunk digest
	// base indexes the key lists that the table had when the index was last rebuilt. recent indexes the key lists added
	// since then.
	base, recent level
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
	// gone has the rows of each list that are not indexed.
	gone []sparse.RowSet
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
		x.lists[b.keysID], x.gone = i, append(x.gone, b.gone)
		for row, key := range b.keys {
			if b.gone.Has(uint32(row)) {
				continue
			}
			if _, inserted := x.slots.Insert(key); inserted {
				x.locations = append(x.locations, location{uint32(i), uint32(row)})
			}
		}
	}
	return level{x, blocks}
}

// listOf returns the free position whose key list indexes all rows of a block.
func (l level) listOf(b *block) (i int, ok bool) {
	if i, ok = l.lists[b.keysID]; ok {
		_, ok = b.gone.After(l.gone[i])
	}
	return i, ok && l.blocks[i] == nil
}

// find returns the values that start with a key's row, or nil.
func (l level) find(key uint64, dimension int) []float32 {
	slot := l.slots.Find(key)
	if slot < 0 {
		return nil
	}
	at := l.locations[slot]
	if b := l.blocks[at.block]; b != nil && !b.gone.Has(at.row) {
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
			if i, ok := t.base.listOf(b); ok {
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

// ChunkedSize estimates the memory of the Chunked tables of a checkpoint, assuming uniform keys.
type ChunkedSize struct {
	// Whole is the size of the whole tables, Part is the size of their parts, and Shared is the size of the blocks that already exist.
	Whole, Part, Shared int64
}

// indexBytesPerRow covers a key's location and its entries in a sparse.Index that is a quarter full.
const indexBytesPerRow = 8 + 64

// ReadChunked loads the checkpoint's dense parameters into its bundle, and returns a part of each table. earlier has the
// same parts of another checkpoint, or is nil. ReadChunked calls reserve, and then fetches only the chunks that earlier
// lacks.
//
// Every chunk is verified against the manifest. The model digest can be verified only if the parts are the whole tables.
func (c Checkpoint) ReadChunked(
	ctx context.Context, store blob.Store, part rowfile.Part, earlier []*Chunked, reserve func(ChunkedSize) error,
) ([]*Chunked, error) {
	var size ChunkedSize
	loads := make([]chunkedLoad, len(c.Model.Tables()))
	for i, table := range c.Model.Tables() {
		l := &loads[i]
		l.table, l.earlier = &Chunked{dimension: table.Dimension, blocks: make(map[string]*block)}, new(Chunked)
		if i < len(earlier) {
			l.earlier = earlier[i]
		}
		if err := l.plan(ctx, store, c.Manifest, i, part); err != nil {
			return nil, err
		}
		size.Whole += NumRows(c.Manifest, i) * int64(8+4*table.Dimension+indexBytesPerRow)
		size.Shared += l.sharedBytes
		size.Part += l.goneBytes
	}
	size.Part += size.Whole / int64(part.Count)
	if err := reserve(size); err != nil {
		return nil, err
	}
	if err := ReadLarge(ctx, store, c.Manifest, c.Bundle, c.Model); err != nil {
		return nil, err
	}
	tables, digests := make([]*Chunked, len(loads)), make([]sparse.Digest, len(loads))
	for i := range loads {
		l := &loads[i]
		if err := l.fetch(ctx, store, c.Manifest, part); err != nil {
			return nil, err
		}
		for _, b := range l.blocks {
			digests[i].Join(b.digest)
		}
		l.table.index(l.blocks, l.earlier)
		tables[i] = l.table
	}
	if want := c.Bundle.ParametersDigest(); part.Count == 1 && c.Model.Digest(c.Bundle.Parameters, digests...) != want {
		return nil, fmt.Errorf("checkpoint %s: its content does not have the model digest %.12s…: %w", c.Manifest.Key(), want, checkpoint.ErrDamaged)
	}
	return tables, nil
}

// chunkedLoad is the loading of one table.
type chunkedLoad struct {
	table, earlier *Chunked
	blocks         []*block
	changed        []checkpoint.TablePart // the chunks to fetch, for each partition that overlaps the part
	// sharedBytes is the size of the earlier table's blocks, and goneBytes that of their rows that the checkpoint omits.
	sharedBytes, goneBytes int64
}

// plan takes the blocks of unchanged chunks from the earlier table, and lists the other chunks.
func (l *chunkedLoad) plan(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, index int, part rowfile.Part) error {
	d := l.table.dimension
	for p, end := part.Overlap(len(manifest.Parts)); p < end; p++ {
		table, err := manifest.Table(ctx, store, index, p)
		if err != nil {
			return err
		}
		if table.Rows > 0 && table.Width < d {
			return fmt.Errorf("checkpoint %s: embedding dimension mismatch: expected %d, got %d: %w", manifest.Key(), d, table.Width, checkpoint.ErrDamaged)
		}
		missing := checkpoint.TablePart{Width: table.Width}
		for _, chunk := range table.Chunks {
			if b := l.earlier.blocks[chunk.SHA256].without(chunk.Omitted(), d); b != nil {
				l.table.blocks[chunk.SHA256], l.blocks = b, append(l.blocks, b)
				l.sharedBytes += int64(len(b.keys) * (8 + 4*d))
				l.goneBytes += int64(b.gone.Len() * (8 + 4*d))
			} else {
				missing.Chunks = append(missing.Chunks, chunk)
			}
		}
		l.changed = append(l.changed, missing)
	}
	return nil
}

// fetch reads the chunks that plan has listed.
func (l *chunkedLoad) fetch(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, part rowfile.Part) error {
	first, _ := part.Overlap(len(manifest.Parts))
	for i, table := range l.changed {
		partition := rowfile.Part{Index: first + i, Count: len(manifest.Parts)}
		for rows, err := range piecesOf(ctx, store, manifest, table) {
			if err != nil {
				return err
			}
			if slices.ContainsFunc(rows.Keys, func(key uint64) bool { return !partition.Has(key) }) { // Another shard would miss it.
				return fmt.Errorf("checkpoint %s: partition %d has a key of another partition: %w", manifest.Key(), partition.Index, checkpoint.ErrDamaged)
			}
			b := newBlock(rows, part, l.table.dimension)
			l.table.blocks[rows.Chunk.SHA256], l.blocks = b, append(l.blocks, b)
		}
	}
	return nil
}
