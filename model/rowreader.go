package model

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/model/sparse"
)

// RowReader reads the embedding table of one model version. The rows may be in memory, on disk or in other processes,
// so callers look up many keys at a time. It is safe for concurrent use.
type RowReader interface {
	// ReadRows writes the row of each key to dst. A key that training never saw gets a row of zeros, and unknown is
	// called with its index, in ascending order. A row that exists but cannot be read is an error, never zeros.
	ReadRows(ctx context.Context, dst []float32, keys []uint64, unknown func(index int)) error
}

// ReadRows implements RowReader. It never fails.
func (r *Rows) ReadRows(_ context.Context, dst []float32, keys []uint64, unknown func(index int)) error {
	r.Read(dst, keys, unknown)
	return nil
}

// Table returns the reader of the bundle's embedding table. It fails on every lookup if the table is not loaded.
func (b *Bundle) Table() RowReader {
	switch {
	case b.RowReader != nil:
		return b.RowReader
	case b.Rows != nil:
		return b.Rows
	}
	return noRows{}
}

type noRows struct{}

func (noRows) ReadRows(context.Context, []float32, []uint64, func(int)) error {
	return errors.New("model: the embedding table is not loaded; a bundle with row files needs a RowReader")
}

// tableDigest returns the digest of the bundle's table in the form that Model.Digest takes.
func (b *Bundle) tableDigest(m *Model) ([]sparse.Digest, error) {
	if b.RowFiles == nil {
		return b.Rows.Digest(), nil
	}
	if m.Tables() == nil || b.RowFiles.Dimension != m.dimension() {
		return nil, fmt.Errorf("the model has no embedding table with rows of %d values", b.RowFiles.Dimension)
	}
	d, err := b.RowFiles.Digest()
	return []sparse.Digest{d}, err
}
