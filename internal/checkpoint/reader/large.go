package reader

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/model/rowfile"
	"github.com/weir-ml/weir/internal/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/internal/model/sparse"
	"github.com/weir-ml/weir/model"
)

// NumRows returns the number of rows in a checkpoint's embedding table.
func NumRows(manifest *checkpoint.Manifest) (rows int64) {
	for _, part := range manifest.Parts {
		if len(part.Tables) > 0 {
			rows += int64(part.Tables[0].Rows)
		}
	}
	return rows
}

// HasLargeTable reports whether a checkpoint's embedding table is too large to be read into memory.
func HasLargeTable(manifest *checkpoint.Manifest, b *model.Bundle, m *model.Model) bool {
	return b.Spec.Trees == nil && len(m.Tables()) > 0 && rowfile.IsLarge(NumRows(manifest), m.Tables()[0].Dimension)
}

// ReadLarge is Read for a checkpoint with a large table. It reads no rows, but sets b.RowReader to a *rowdisk.Copy. The
// model digest is verified whenever the Copy streams the table, and therefore before the Copy returns any row.
func ReadLarge(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, b *model.Bundle, m *model.Model) error {
	if n := manifest.NumParameters(); n != m.NumParameters() {
		return fmt.Errorf("checkpoint %s has %d parameters, but the model has %d: %w", manifest.Key(), n, m.NumParameters(), checkpoint.ErrDamaged)
	}
	values, err := manifest.ReadValues(ctx, store)
	if err != nil {
		return err
	}
	division, err := m.Divide(b.Parallel, b.Spec)
	if err != nil {
		return err
	}
	parameters := division.Join(values)
	want := b.ParametersDigest()
	dimension := m.Tables()[0].Dimension
	verify := func(table sparse.Digest) error {
		if digest := m.Digest(parameters, table); digest != want {
			return fmt.Errorf("checkpoint %s: model digest mismatch: training ended with %.12s…, but the checkpoint contains %.12s…: %w",
				manifest.Key(), want, digest, checkpoint.ErrDamaged)
		}
		return nil
	}
	b.Parameters, b.RowReader = parameters, &rowdisk.Copy{
		Rows: NumRows(manifest), Dimension: dimension,
		Source: func(ctx context.Context) rowdisk.Source { return streamChunks(ctx, store, manifest, dimension, verify) },
	}
	return nil
}

// streamChunks streams a checkpoint's table, and ends with the error that verify returns for the digest of its rows.
func streamChunks(ctx context.Context, store blob.Store, manifest *checkpoint.Manifest, dimension int, verify func(sparse.Digest) error) rowdisk.Source {
	return func(yield func(*sparse.Rows, error) bool) {
		var digest sparse.Digest
		var h sparse.Hasher
		for partition := range manifest.Parts {
			for rows, err := range manifest.Rows(ctx, store, 0, partition) {
				if err == nil && rows.Width < dimension {
					err = fmt.Errorf("checkpoint %s: embedding dimension mismatch: expected %d, got %d: %w",
						manifest.Key(), dimension, rows.Width, checkpoint.ErrDamaged)
				}
				if err != nil {
					yield(nil, err)
					return
				}
				for i, key := range rows.Keys {
					h.Add(&digest, key, rows.Row(i)[:dimension])
				}
				if !yield(rows, nil) {
					return
				}
			}
		}
		if err := verify(digest); err != nil {
			yield(nil, err)
		}
	}
}

// CopyRowFiles returns a reader of the row files of the bundle in dir.
func CopyRowFiles(store blob.Store, dir string, t *rowfile.Table) *rowdisk.Copy {
	return &rowdisk.Copy{
		Rows: t.Rows(), Dimension: t.Dimension,
		Source: func(ctx context.Context) rowdisk.Source { return StreamRowFiles(ctx, store, dir, t, 0, 1) },
	}
}

// StreamRowFiles streams those row files of the bundle in dir whose keys overlap a partition. It holds one at a time.
func StreamRowFiles(ctx context.Context, store blob.Store, dir string, t *rowfile.Table, partition, partitions int) rowdisk.Source {
	return func(yield func(*sparse.Rows, error) bool) {
		var piece sparse.Rows
		files, size := len(t.Files), max(checkpoint.ChunkRows(t.Dimension), 1)
		for i := partition * files / partitions; i < files && i*partitions < (partition+1)*files; i++ {
			var f *rowfile.File
			content, err := store.Get(ctx, path.Join(dir, rowfile.Name(i)), t.Files[i].Bytes)
			if err == nil {
				f, err = t.Open(i, content)
			}
			if errors.Is(err, rowfile.ErrDamaged) || blob.IsLost(err) || errors.Is(err, blob.ErrTooLarge) {
				err = damagedError{fmt.Errorf("read %s: %w", dir, err)}
			}
			if err != nil {
				yield(nil, err)
				return
			}
			for first := 0; first < len(f.Keys()); first += size {
				if !yield(f.Slice(&piece, first, min(first+size, len(f.Keys()))), nil) {
					return
				}
			}
		}
	}
}

// damagedError makes an error match checkpoint.ErrDamaged, which callers do not retry, without changing its message.
type damagedError struct{ error }

func (e damagedError) Unwrap() []error { return []error{e.error, checkpoint.ErrDamaged} }
