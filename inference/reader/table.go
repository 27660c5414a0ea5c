package reader

import (
	"context"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
)

// Tables are the immutable embedding tables of a checkpoint, without optimizer state.
type Tables []*table

// table records the chunk that each row came from, so that a later checkpoint can be loaded incrementally.
type table struct {
	rows   *model.Rows
	chunks map[string]chunkKeys // by chunk digest
}

// chunkKeys has the keys of a chunk's rows, except for the omitted ones.
type chunkKeys struct {
	keys    []uint64
	omitted sparse.RowSet
}

// keysOf returns the keys that a chunk contributes to a checkpoint, if the table has all their rows from that chunk.
func (t *table) keysOf(chunk checkpoint.Chunk) (keys []uint64, ok bool) {
	known, isKnown := t.chunks[chunk.SHA256]
	gone, ok := chunk.Omitted().After(known.omitted)
	if !isKnown || !ok {
		return nil, false
	}
	for i, key := range known.keys {
		if !gone.Has(uint32(i)) {
			keys = append(keys, key)
		}
	}
	return keys, true
}

// rowBuffer accumulates rows in the order they are read.
type rowBuffer struct {
	dimension int
	keys      []uint64
	values    []float32
}

// readTables loads a checkpoint's tables. earlier may be nil.
func readTables(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, m *model.Model, earlier Tables) (tables Tables, err error) {
	for i := range m.Tables() {
		previous := new(table)
		if i < len(earlier) {
			previous = earlier[i]
		}
		t, err := readTable(ctx, store, manifest, m, i, previous)
		if err != nil {
			return nil, err
		}
		tables = append(tables, t)
	}
	return tables, nil
}

func (ts Tables) rows() (all []*model.Rows) {
	for _, t := range ts {
		all = append(all, t.rows)
	}
	return all
}

// readTable loads one table. It copies the rows of unchanged chunks from earlier and fetches the rest.
func readTable(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, m *model.Model, index int, earlier *table) (*table, error) {
	parts, total := make([]checkpoint.TablePart, len(manifest.Parts)), 0
	d := m.Tables()[index].Dimension
	for i := range parts {
		var err error
		if parts[i], err = manifest.Table(ctx, store, index, i); err != nil {
			return nil, err
		}
		if err := checkWidth(manifest, parts[i], d); err != nil {
			return nil, err
		}
		total += parts[i].Rows
	}
	t := &table{chunks: make(map[string]chunkKeys)}
	all := rowBuffer{d, make([]uint64, 0, total), make([]float32, 0, total*d)}
	for _, part := range parts {
		changed := checkpoint.TablePart{Width: part.Width}
		for _, chunk := range part.Chunks {
			if keys, ok := earlier.keysOf(chunk); ok {
				stored, values := all.add(keys)
				t.chunks[chunk.SHA256] = chunkKeys{stored, chunk.Omitted()}
				earlier.rows.Read(values, keys, func(int) {}) // No key can be missing, and the model digest verifies that.
			} else {
				changed.Chunks = append(changed.Chunks, chunk)
			}
		}
		for rows, err := range piecesOf(ctx, store, manifest, changed) {
			if err != nil {
				return nil, err
			}
			stored, values := all.add(rows.Keys)
			t.chunks[rows.Chunk.SHA256] = chunkKeys{stored, rows.Chunk.Omitted()}
			for i := range rows.Keys {
				copy(values[i*d:], rows.Row(i)[:d])
			}
		}
	}
	var err error
	keys, values := all.sorted()
	t.rows, err = m.NewRowsOf(index, keys, values)
	return t, err
}

// add appends keys and returns the stored keys and the slice to fill with their rows.
func (rb *rowBuffer) add(keys []uint64) ([]uint64, []float32) {
	start := len(rb.keys)
	rb.keys = append(rb.keys, keys...)
	rb.values = rb.values[:len(rb.keys)*rb.dimension]
	return rb.keys[start:], rb.values[start*rb.dimension:]
}

// sorted returns copies of the keys and rows, sorted by key.
func (rb *rowBuffer) sorted() (keys []uint64, values []float32) {
	keys, order := slices.Clone(rb.keys), make([]uint32, len(rb.keys))
	for i := range order {
		order[i] = uint32(i)
	}
	sparse.SortKeys(keys, order)
	values = make([]float32, 0, len(rb.values))
	for _, index := range order {
		values = append(values, rb.values[int(index)*rb.dimension:][:rb.dimension]...)
	}
	return keys, values
}
