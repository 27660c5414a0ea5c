package operator

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/workflow"
)

// maxLoadedRows is the number of rows above which their keys and index cost more than streaming them, however short they are.
const maxLoadedRows = 1 << 20

// streamsTablesOf reports whether a step streams the embedding tables of a checkpoint. For an export, that also decides the
// model's format.
func streamsTablesOf(step Step, manifest *checkpoint.Manifest, b *model.Bundle, m *model.Model) bool {
	if workflow.TraitsOf(step.Spec.GetOperator()).Exports || b.Spec.Trees != nil || reader.NumRows(manifest, 0) <= maxLoadedRows {
		return reader.HasLargeTables(manifest, b, m)
	}
	return true
}

// tableRows holds the embedding rows of the distinct keys of a dataset, as model.Batch does.
type tableRows struct {
	values    []float32
	selection *sparse.Selection
	unknown   []bool // marks the keys that have no row
	release   func() // frees values
}

// readRows returns the rows of the distinct keys of a dataset; see model.Model.Select for batches. If there are many rows,
// they are mapped from a scratch file, so that their memory is reclaimable.
func readRows(ctx context.Context, b *model.Bundle, m *model.Model, keys []uint64, batches iter.Seq[model.Batch]) (r tableRows, err error) {
	var size int
	r.selection, size = m.Select(len(keys), batches)
	r.unknown, r.release = make([]bool, len(keys)), func() {}
	markUnknown := func(i int) { r.unknown[i] = true }
	read := func(table int, dst []float32, keys []uint64, unknown func(int)) error {
		return expecting(b.TableAt(table), keys).ReadRows(ctx, dst, keys, unknown)
	}
	if !rowfile.IsLarge(int64(8*len(keys) + 4*size)) {
		r.values = make([]float32, size)
		return r, CheckpointError(r.selection.Read(r.values, keys, read, markUnknown))
	}
	r.values, r.release, err = mapRows(func(w io.Writer) error {
		if r.selection == nil {
			return copyRows(ctx, w, b.Table(), keys, size/len(keys), markUnknown)
		}
		for table, section := range r.selection.Sections {
			markMember := func(i int) { markUnknown(int(section.Members[i])) }
			if err := copyRows(ctx, w, b.TableAt(table), section.AppendKeys(nil, keys), section.Dimension, markMember); err != nil {
				return err
			}
		}
		return nil
	})
	return r, err
}

// expecting announces the keys that will be read from a table, and returns the table.
func expecting(table model.RowReader, keys []uint64) model.RowReader {
	if c, ok := table.(*rowdisk.Copy); ok {
		c.Expect(keys)
	}
	return table
}

// copyRows writes the rows of some keys to w, whose errors it ignores.
func copyRows(ctx context.Context, w io.Writer, table model.RowReader, keys []uint64, dimension int, unknown func(index int)) error {
	const blockKeys = 1024
	table, block := expecting(table, keys), make([]float32, blockKeys*dimension)
	for first := 0; first < len(keys); first += blockKeys {
		some := keys[first:min(first+blockKeys, len(keys))]
		if err := table.ReadRows(ctx, block, some, func(i int) { unknown(first + i) }); err != nil {
			return CheckpointError(err)
		}
		_, _ = w.Write(raw.Bytes(block[:len(some)*dimension])) // mapRows reports the error.
	}
	return nil
}

// mapRows returns the values that write produces, mapped from a scratch file. They are valid until release is called.
func mapRows(write func(io.Writer) error) (rows []float32, release func(), err error) {
	file, err := rowdisk.Scratch("")
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if release == nil {
			_ = file.Close() // It is discarded.
		}
	}()
	w := bufio.NewWriterSize(file, 1<<20)
	if err := write(w); err != nil {
		return nil, nil, err
	}
	if err := w.Flush(); err != nil {
		return nil, nil, fmt.Errorf("copy the embedding rows to disk: %w", err)
	}
	content, err := rowdisk.Map(file)
	if err != nil {
		return nil, nil, err
	}
	// The file stays open, so that the agent counts it toward resources.disk. Nothing is lost if releasing it fails.
	return raw.Floats(content), func() { _, _ = rowdisk.Unmap(content), file.Close() }, nil
}
