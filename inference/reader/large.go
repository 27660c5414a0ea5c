package reader

import (
	"context"
	"fmt"
	"runtime"
	"sync"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/model/sparse"
)

// NumRows returns the number of rows in one of a checkpoint's embedding tables.
func NumRows(manifest *checkpoint.Manifest, table int) (rows int64) {
	for _, part := range manifest.Parts {
		if table < len(part.Tables) {
			rows += int64(part.Tables[table].Rows)
		}
	}
	return rows
}

// HasLargeTables reports whether a checkpoint's embedding tables are too large to be read into memory.
func HasLargeTables(manifest *checkpoint.Manifest, b *model.Bundle, m *model.Model) bool {
	var bytes int64
	for i, table := range m.Tables() {
		bytes += rowfile.TableBytes(NumRows(manifest, i), table.Dimension)
	}
	return b.Spec.Trees == nil && rowfile.IsLarge(bytes)
}

// ReadLarge is Read for a checkpoint with large tables. It reads no rows, but makes each of the bundle's row readers a
// *rowdisk.Copy. The model digest is verified whenever a lookup streams a table, and therefore before it returns any row.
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
	b.Parameters = division.Join(values)
	tables := &streamedTables{
		store: store, manifest: manifest, model: m, parameters: b.Parameters, want: b.ParametersDigest(),
		digests: make([]*sparse.Digest, len(m.Tables())),
	}
	var readers []model.RowReader
	for i, table := range m.Tables() {
		readers = append(readers, &rowdisk.Copy{
			Rows: NumRows(manifest, i), Dimension: table.Dimension,
			Source: func(ctx context.Context) rowdisk.Source { return tables.source(ctx, i) },
			Unverified: func(ctx context.Context, keys rowfile.Span) rowdisk.Source {
				return tableRows(ctx, store, manifest, i, table.Dimension, keys, nil)
			},
		})
	}
	b.SetRowReaders(readers)
	return nil
}

// streamedTables streams the tables of a checkpoint, and verifies the model digest, which covers all of them.
type streamedTables struct {
	store      blob.Store
	manifest   *checkpoint.Manifest
	model      *model.Model
	parameters []float32
	want       string

	mu      sync.Mutex       // guards digests
	digests []*sparse.Digest // by table; nil until it has been streamed
}

// source streams a table, and ends with an error if the checkpoint does not have the model digest.
func (t *streamedTables) source(ctx context.Context, table int) rowdisk.Source {
	return func(yield func(*sparse.Rows, error) bool) {
		digest, err := t.stream(ctx, table, func(rows *sparse.Rows) bool { return yield(rows, nil) })
		if digest != nil {
			err = t.verify(ctx, table, digest)
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// stream passes the rows of a table to visit, which must not modify them, and returns their digest. The digest is nil if
// visit returns false.
func (t *streamedTables) stream(ctx context.Context, table int, visit func(*sparse.Rows) bool) (*sparse.Digest, error) {
	dimension := t.model.Tables()[table].Dimension
	shares := make([]sparse.Digest, runtime.GOMAXPROCS(0)) // by thread
	var hashing sync.WaitGroup
	for rows, err := range tableRows(ctx, t.store, t.manifest, table, dimension, rowfile.AllKeys, nil) {
		if err != nil {
			return nil, err
		}
		for thread := range shares {
			hashing.Go(func() {
				var h sparse.Hasher
				var d sparse.Digest // The shares are in one cache line.
				for i := len(rows.Keys) * thread / len(shares); i < len(rows.Keys)*(thread+1)/len(shares); i++ {
					h.Add(&d, rows.Keys[i], rows.Row(i)[:dimension])
				}
				shares[thread].Join(d)
			})
		}
		wantsMore := visit(rows)
		hashing.Wait()
		if !wantsMore {
			return nil, nil
		}
	}
	digest := new(sparse.Digest)
	for _, share := range shares {
		digest.Join(share)
	}
	return digest, nil
}

// verify checks the model digest, given the digest of one table. It first streams the tables that have no digest yet.
func (t *streamedTables) verify(ctx context.Context, table int, digest *sparse.Digest) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.digests[table] = digest
	all := make([]sparse.Digest, len(t.digests))
	for i := range t.digests {
		if t.digests[i] == nil {
			if t.digests[i], err = t.stream(ctx, i, func(*sparse.Rows) bool { return true }); err != nil {
				return err
			}
		}
		all[i] = *t.digests[i]
	}
	if got := t.model.Digest(t.parameters, all...); got != t.want {
		return fmt.Errorf("checkpoint %s: model digest mismatch: training ended with %.12s…, but the checkpoint contains %.12s…: %w",
			t.manifest.Key(), t.want, got, checkpoint.ErrDamaged)
	}
	return nil
}

// CopyRowFiles returns a reader of the row files of one table of the bundle in dir.
func CopyRowFiles(store blob.Store, dir string, t *rowfile.Table) *rowdisk.Copy {
	return &rowdisk.Copy{
		Rows: t.Rows(), Dimension: t.Dimension,
		Source: func(ctx context.Context) rowdisk.Source { return StreamRowFiles(ctx, store, dir, t, 0, 1) },
		Unverified: func(ctx context.Context, keys rowfile.Span) rowdisk.Source {
			return streamSpan(ctx, store, dir, t, keys)
		},
	}
}

// StreamRowFiles streams those row files of the bundle in dir whose keys overlap a partition. It holds one at a time.
func StreamRowFiles(ctx context.Context, store blob.Store, dir string, t *rowfile.Table, partition, partitions int) rowdisk.Source {
	return streamSpan(ctx, store, dir, t, rowfile.Span{First: partition, End: partition + 1, Count: partitions})
}

func streamSpan(ctx context.Context, store blob.Store, dir string, t *rowfile.Table, keys rowfile.Span) rowdisk.Source {
	return func(yield func(*sparse.Rows, error) bool) {
		var piece sparse.Rows
		files, size := len(t.Files), max(checkpoint.ChunkRows(t.Dimension), 1)
		stack := NewStackReader(store, t.Stack(dir), files)
		for i, end := keys.Overlap(files); i < end; i++ {
			var f *rowfile.File
			pieces, err := stack.Read(ctx, i)
			if err == nil {
				f, err = t.Rebuild(i, pieces)
			}
			if IsLostRowFile(err) {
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
