package operator

import (
	"bufio"
	"context"
	"fmt"
	"path"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/model/rowfile"
	"github.com/weir-ml/weir/internal/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// streamsTables reports whether a step streams a large embedding table. An export of an earlier edition must write one
// file, because older nodes may serve it.
func streamsTables(step Step) bool {
	return !workflow.TraitsOf(step.Spec.GetOperator()).Exports || edition.Edition(step.Spec.GetEdition()).Has(edition.RowFiles)
}

// readRows returns the rows of the distinct keys of a dataset, and marks the keys that have no row. If there are many
// rows, they are mapped from a scratch file, so that their memory is reclaimable. The rows are valid until release is
// called.
func readRows(ctx context.Context, table model.RowReader, keys []uint64, dimension int) (rows []float32, unknown []bool, release func(), err error) {
	if c, ok := table.(*rowdisk.Copy); ok {
		c.Expect(keys)
	}
	unknown = make([]bool, len(keys))
	if !rowfile.IsLarge(int64(len(keys)), dimension) {
		rows = make([]float32, len(keys)*dimension)
		return rows, unknown, func() {}, CheckpointError(table.ReadRows(ctx, rows, keys, func(i int) { unknown[i] = true }))
	}
	file, err := rowdisk.Scratch("")
	if err != nil {
		return nil, nil, nil, err
	}
	defer func() {
		if release == nil {
			_ = file.Close() // It is discarded.
		}
	}()
	const blockKeys = 1024
	w := bufio.NewWriterSize(file, 1<<20)
	block := make([]float32, blockKeys*dimension)
	for first := 0; first < len(keys); first += blockKeys {
		some := keys[first:min(first+blockKeys, len(keys))]
		if err := table.ReadRows(ctx, block, some, func(i int) { unknown[first+i] = true }); err != nil {
			return nil, nil, nil, CheckpointError(err)
		}
		_, _ = w.Write(raw.Bytes(block[:len(some)*dimension])) // Flush reports the error.
	}
	if err := w.Flush(); err != nil {
		return nil, nil, nil, fmt.Errorf("copy the embedding rows to disk: %w", err)
	}
	content, err := rowdisk.Map(file)
	if err != nil {
		return nil, nil, nil, err
	}
	// The file stays open, so that the agent counts it toward resources.disk. Nothing is lost if releasing it fails.
	return raw.Floats(content), unknown, func() { _, _ = rowdisk.Unmap(content), file.Close() }, nil
}

// writeRowFiles writes a streamed table to the directory of a bundle, and returns the list of its files. The source is
// verified before the first write, and the files depend only on the rows, so replacing existing ones is safe.
func writeRowFiles(ctx context.Context, store blob.Store, dir string, table *rowdisk.Copy) (*rowfile.Table, error) {
	t := &rowfile.Table{Dimension: table.Dimension, Files: make([]rowfile.Entry, rowfile.NumFiles(table.Rows, table.Dimension))}
	err := rowdisk.Sort(ctx, table.Dir, table.Source(ctx), t.Dimension, len(t.Files), func(i int, content []byte) (err error) {
		if t.Files[i], err = rowfile.Describe(content); err != nil {
			return err
		}
		return store.Put(ctx, path.Join(dir, rowfile.Name(i)), content)
	})
	return t, CheckpointError(err)
}

// copyRowFiles copies the row files of a bundle to another directory. t may be nil.
func copyRowFiles(ctx context.Context, store blob.Store, from, to string, t *rowfile.Table) error {
	for i := 0; t != nil && i < len(t.Files); i++ {
		content, err := store.Get(ctx, path.Join(from, rowfile.Name(i)), t.Files[i].Bytes)
		if err != nil {
			return err
		}
		if err := store.Put(ctx, path.Join(to, rowfile.Name(i)), content); err != nil {
			return err
		}
	}
	return nil
}
