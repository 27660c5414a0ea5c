package operator

import (
	"context"
	"errors"
	"math"

	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// layerMemoryBytes is the memory that a thread needs for the files of a stack, besides that for sorting.
const layerMemoryBytes = 48 << 20

// errOtherRows means that the files of an attempt do not have the rows of the model.
var errOtherRows = errors.New("the sorted embedding rows are not those of the model")

// lostBaseError reports a missing or damaged file of an earlier version.
type lostBaseError struct{ error }

// rowWriter writes one table, either whole or as a layer. Its first file decides which, because keys are hashes and any file
// stands for all. It is used once, and its caller verifies the result.
type rowWriter struct {
	rows    *rowdisk.Copy
	table   *rowfile.Table
	base    rowBase
	earlier *reader.StackReader
	upload  *rowUpload

	decided chan struct{} // closed once levels is set
	levels  int           // the levels of the base that the layer lies on, or 0
	changes []rowfile.Stored
}

func newRowWriter(upload *rowUpload, index int, rows *rowdisk.Copy, base rowBase) *rowWriter {
	n := rowfile.NumFiles(rows.Rows, rows.Dimension)
	return &rowWriter{
		rows: rows, table: &rowfile.Table{Index: index, Dimension: rows.Dimension, Files: make([]rowfile.Entry, n)},
		base: base, earlier: reader.NewStackReader(upload.store, base.stack, n), upload: upload,
		decided: make(chan struct{}), changes: make([]rowfile.Stored, n),
	}
}

// writeAll sorts all rows of the table, and returns the list of its files.
func (w *rowWriter) writeAll(ctx context.Context) (*rowfile.Table, error) {
	if len(w.base.stack) == 0 {
		return w.table, w.rows.Sort(ctx, 0, w.writeWhole)
	}
	err := w.rows.Sort(ctx, layerMemoryBytes, func(ctx context.Context, i int, content []byte) error {
		if i > 0 {
			if err := w.awaitDecision(ctx); err != nil {
				return err
			}
			if w.levels == 0 {
				return w.writeWhole(ctx, i, content)
			}
		}
		earlier, err := w.readEarlier(ctx, i)
		if err != nil {
			return err
		}
		return w.write(ctx, i, content, earlier)
	})
	return w.finish(), err
}

// writeChanged is writeAll if the table is that of the base with the changed rows.
func (w *rowWriter) writeChanged(ctx context.Context, changed rowdisk.Source) (*rowfile.Table, error) {
	err := w.rows.SortChanged(ctx, changed, layerMemoryBytes, func(ctx context.Context, i int, sorted []byte) ([]byte, error) {
		f, err := rowfile.Parse(sorted)
		if err != nil {
			return nil, err
		}
		earlier, err := w.readEarlier(ctx, i)
		if err != nil {
			return nil, err
		}
		content, err := rowfile.Merge(append(earlier, rowfile.Overlay(f)), w.part(i))
		if err != nil {
			return nil, err
		}
		if err := w.write(ctx, i, content, earlier); err != nil {
			return nil, err
		}
		// The size of a file is about binomial. If it is far above its mean, rows have expired, and the rest is not worth trying.
		mean := w.rows.Rows / int64(len(w.changes))
		if w.table.Files[i].Rows > mean+8*int64(math.Sqrt(float64(mean))) {
			return nil, errOtherRows
		}
		return content, nil
	})
	return w.finish(), err
}

func (w *rowWriter) part(i int) rowfile.Part { return rowfile.Part{Index: i, Count: len(w.changes)} }

func (w *rowWriter) finish() *rowfile.Table {
	w.table.Difference = w.base.stack[:w.levels].Difference(w.changes)
	return w.table
}

func (w *rowWriter) awaitDecision(ctx context.Context) error {
	select {
	case <-w.decided:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (w *rowWriter) readEarlier(ctx context.Context, i int) ([]*rowfile.Changes, error) {
	files, err := w.earlier.Read(ctx, i)
	if reader.IsLostRowFile(err) {
		err = lostBaseError{err}
	}
	return files, err
}

func (w *rowWriter) writeWhole(ctx context.Context, i int, content []byte) (err error) {
	if w.table.Files[i], err = rowfile.Describe(content); err != nil {
		return err
	}
	return w.upload.put(ctx, w.table.Name(i), content)
}

// write stores file i, given the files of the base that have its keys.
func (w *rowWriter) write(ctx context.Context, i int, content []byte, earlier []*rowfile.Changes) error {
	f, err := rowfile.Parse(content)
	if err != nil {
		return err
	}
	var changes []byte
	diffedLevels := 0
	diff := func(levels int) (estimate int64) {
		if levels != diffedLevels && err == nil {
			changes, err = rowfile.Diff(f, rowfile.Lowest(earlier, levels), w.part(i))
			diffedLevels = levels
		}
		return int64(len(changes) * len(w.changes))
	}
	if i == 0 {
		w.levels = len(w.base.stack)
		if !w.base.isRepair {
			w.levels = w.base.stack.LevelsToKeep(w.base.maxLayers, int64(len(content)*len(w.changes)), diff)
		}
		close(w.decided)
	}
	if err := w.awaitDecision(ctx); err != nil {
		return err
	}
	if w.levels == 0 {
		return w.writeWhole(ctx, i, content)
	}
	diff(w.levels)
	if err != nil {
		return err
	}
	if w.table.Files[i], err = rowfile.Describe(content); err != nil {
		return err
	}
	w.changes[i] = rowfile.StoredOf(changes)
	return w.upload.put(ctx, w.changes[i].Name(), changes)
}
