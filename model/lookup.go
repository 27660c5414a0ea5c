package model

import (
	"context"

	"github.com/weir-ml/weir/model/sparse"
)

// Lookup reads the embedding rows of batches from one table, each distinct key of a batch once. The zero value is ready. It
// is not safe for concurrent use.
type Lookup struct {
	index    sparse.Index
	distinct []uint64
	rows     []float32
}

// Load overwrites b.Categories, which is parallel to keys, and sets b.Table, which is valid until the next call. It returns
// whether training never saw the key of each row of b.Table, for which it reuses isUnknown.
func (l *Lookup) Load(ctx context.Context, table RowReader, dimension int, b *Batch, keys []uint64, isUnknown []bool) ([]bool, error) {
	l.index.Clear()
	l.distinct = l.distinct[:0]
	for i, key := range keys {
		slot, isNew := l.index.Insert(key)
		if isNew {
			l.distinct = append(l.distinct, key)
		}
		b.Categories[i] = uint32(slot)
	}
	b.Table, isUnknown = resize(&l.rows, len(l.distinct)*dimension), sparse.Resize(isUnknown, len(l.distinct))
	clear(isUnknown)
	return isUnknown, table.ReadRows(ctx, b.Table, l.distinct, func(i int) { isUnknown[i] = true })
}
