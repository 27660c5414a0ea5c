package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
	"github.com/weir-ml/weir/model/sparse"
)

// rowBase is the stack that a table may be stored on. The zero value means that there is none.
type rowBase struct {
	stack     rowfile.Stack
	maxLayers int
	// isRepair is set if the table was stored on exactly this stack before.
	isRepair bool
	// isParent is set if the stack is the table of the model that the training job began with.
	isParent bool
}

// tableExport writes the streamed tables of a model to the directory of its bundle.
type tableExport struct {
	step   Step
	dir    string
	bundle *model.Bundle
	model  *model.Model
	copies []*rowdisk.Copy
	bases  []rowBase // by table
}

// writeTables runs a tableExport, and returns the lists of the files.
func writeTables(ctx context.Context, step Step, dir string, trained model.Trained, b *model.Bundle, m *model.Model) (tables []*rowfile.Table, err error) {
	e := tableExport{step: step, dir: dir, bundle: b, model: m}
	for _, table := range b.AllRowReaders() {
		e.copies = append(e.copies, table.(*rowdisk.Copy)) // readTrained uses no other reader.
	}
	if len(e.copies) == 0 {
		return nil, nil
	}
	if e.bases, err = findRowBases(ctx, step, dir, trained, e.copies); err != nil {
		return nil, CheckpointError(err)
	}
	if trained.Prefix == "" && !slices.ContainsFunc(e.bases, func(base rowBase) bool { return !base.isParent }) {
		tables, err = e.writeChanged(ctx, trained.Checkpoint)
		if _, isLost := errors.AsType[lostBaseError](err); !isLost && !errors.Is(err, errOtherRows) {
			return tables, CheckpointError(err)
		}
		step.Logger.Info("the export reads all rows of its checkpoint", "reason", err)
		for _, rows := range e.copies {
			rows.Forget()
		}
	}
	tables, err = e.writeAll(ctx)
	return tables, CheckpointError(err)
}

// writeChanged reads only the chunks that a warm start has written, and takes the other rows from the files of its parent. That
// yields other rows if the job has also removed some. It then stores nothing, and returns errOtherRows.
func (e tableExport) writeChanged(ctx context.Context, manifestKey string) ([]*rowfile.Table, error) {
	manifest, err := checkpoint.Read(ctx, e.step.Store, manifestKey)
	inherits := false
	for i := 0; i < len(e.copies) && err == nil && !inherits; i++ {
		inherits, err = reader.InheritsRows(ctx, e.step.Store, manifest, i)
	}
	if !inherits {
		return nil, cmp.Or(err, errOtherRows)
	}
	return e.writeVerified(ctx, true, func(upload *rowUpload, i int) (*rowfile.Table, error) {
		changed := reader.WrittenRows(ctx, e.step.Store, manifest, i, e.copies[i].Dimension)
		return newRowWriter(upload, i, e.copies[i], e.bases[i]).writeChanged(ctx, changed)
	})
}

// writeAll reads all rows.
func (e tableExport) writeAll(ctx context.Context) ([]*rowfile.Table, error) {
	isRepair := slices.ContainsFunc(e.bases, func(base rowBase) bool { return base.isRepair })
	tables, err := e.writeVerified(ctx, isRepair, func(upload *rowUpload, i int) (*rowfile.Table, error) {
		table, err := newRowWriter(upload, i, e.copies[i], e.bases[i]).writeAll(ctx)
		if lost, ok := errors.AsType[lostBaseError](err); ok {
			e.step.Notes.Notef("the embedding rows are stored whole, because those of an earlier version are unreadable: %v", lost.error)
			return newRowWriter(upload, i, e.copies[i], rowBase{}).writeAll(ctx)
		}
		return table, err
	})
	if errors.Is(err, errOtherRows) { // The source knows whether it is damaged. If it is not, the local disk is.
		for _, err := range e.copies[0].Source(ctx) {
			if err != nil {
				return nil, err
			}
		}
	}
	return tables, err
}

// writeVerified calls write for each table. It returns errOtherRows unless their files have the digest of the model.
func (e tableExport) writeVerified(ctx context.Context, holdsAll bool, write func(*rowUpload, int) (*rowfile.Table, error)) (_ []*rowfile.Table, err error) {
	upload := &rowUpload{store: e.step.Store, dir: e.dir, holdsAll: holdsAll}
	defer upload.close()
	tables, digests := make([]*rowfile.Table, len(e.copies)), make([]sparse.Digest, len(e.copies))
	for i := range tables {
		if tables[i], err = write(upload, i); err != nil {
			return nil, err
		}
		if digests[i], err = tables[i].Digest(); err != nil {
			return nil, err
		}
	}
	if e.bundle.ComputeDigest(e.model, digests...) != e.bundle.ParametersDigest() {
		return nil, errOtherRows
	}
	return tables, upload.commit(ctx)
}

// findRowBases returns a base for each table, from the nearest version of the same name that a model continues. If the model
// was exported to dir before, it returns the bases of that export, so that this one can repair it.
func findRowBases(ctx context.Context, step Step, dir string, trained model.Trained, tables []*rowdisk.Copy) ([]rowBase, error) {
	from, stored, err := findRowFiles(ctx, step.Store, dir, trained)
	if err != nil {
		return nil, err
	}
	maxLayers := 1
	if edition.Edition(step.Spec.GetEdition()).Has(edition.RowLayers) {
		maxLayers = rowfile.MaxLayers
	}
	bases := make([]rowBase, len(tables))
	var dirs []string
	for i, files := range stored[:min(len(stored), len(tables))] {
		stack := files.Stack(from)
		if from == dir {
			stack = stack[:len(stack)-1]
		}
		if slices.ContainsFunc(stack, func(l rowfile.Level) bool { return l.Dir == dir }) ||
			!stack.Suits(tables[i].Dimension, rowfile.NumFiles(tables[i].Rows, tables[i].Dimension)) {
			continue
		}
		bases[i] = rowBase{stack: stack, maxLayers: maxLayers, isRepair: from == dir, isParent: from != dir && from == trained.Base.Prefix}
		for _, level := range stack {
			dirs = append(dirs, level.Dir)
		}
	}
	if from == dir {
		dirs = append(dirs, dir)
	}
	dirs = slices.Compact(slices.Sorted(slices.Values(dirs)))
	// This protects the files from garbage collection until the new description names them.
	return bases, readahead.Each(ctx, len(dirs), readahead.AtMost(0), func(ctx context.Context, i int) error {
		_, err := step.Store.Touch(ctx, path.Join(dirs[i], model.DescriptionFile))
		return err
	})
}

// findRowFiles returns the directory and the tables of the version that findRowBases uses, if there is one.
func findRowFiles(ctx context.Context, store blob.Store, dir string, trained model.Trained) (string, []*rowfile.Table, error) {
	candidates := []string{dir}
	for parent := trained.Base; parent != nil; parent = parent.Base {
		if path.Dir(parent.Prefix) == path.Dir(dir) {
			candidates = append(candidates, parent.Prefix)
		}
	}
	for _, candidate := range candidates {
		description, err := store.Get(ctx, path.Join(candidate, model.DescriptionFile), model.MaxDescriptionBytes)
		if err != nil && !blob.IsLost(err) {
			return "", nil, err
		}
		var b model.Bundle
		if json.Unmarshal(description, &b) != nil || slices.Contains(b.FurtherRowFiles, nil) {
			continue
		}
		for _, files := range b.AllRowFiles() {
			if _, err := files.Digest(); err != nil {
				return "", nil, nil // The description is invalid.
			}
		}
		return candidate, b.AllRowFiles(), nil
	}
	return "", nil, nil
}

// storeRowFile returns a function that writes file i of a table to dir, and records its entry in t.
func storeRowFile(ctx context.Context, store blob.Store, dir string, t *rowfile.Table) func(i int, content []byte) error {
	return func(i int, content []byte) (err error) {
		if t.Files[i], err = rowfile.Describe(content); err != nil {
			return err
		}
		return store.Put(ctx, path.Join(dir, t.Name(i)), content)
	}
}

// copyRowFiles copies the row files of a bundle to a sibling directory, which has the same bases.
func copyRowFiles(ctx context.Context, store blob.Store, from, to string, b *model.Bundle) error {
	var own []rowfile.Piece
	for _, t := range b.AllRowFiles() {
		stack := t.Stack(from)
		own = append(own, slices.DeleteFunc(stack.Pieces(rowfile.Part{Count: 1}), func(p rowfile.Piece) bool { return p.Level < len(stack)-1 })...)
	}
	return readahead.Each(ctx, len(own), func(i int) int64 { return own[i].Bytes }, func(ctx context.Context, i int) error {
		content, err := store.Get(ctx, own[i].Key, rowfile.MaxFileBytes)
		if err != nil {
			return err
		}
		return store.Put(ctx, path.Join(to, path.Base(own[i].Key)), content)
	})
}

// describeAsStored returns the description of a bundle as if its tables were stored like those of another. isSame is false if
// that one is whole where the bundle has a difference.
func describeAsStored(b model.Bundle, other *model.Bundle) (description []byte, isSame bool, err error) {
	tables, isSame := slices.Clone(b.AllRowFiles()), true
	for i, stored := range other.AllRowFiles() {
		if i < len(tables) {
			t := *tables[i]
			isSame = isSame && (t.Difference == nil || stored.Difference != nil)
			t.Difference, tables[i] = stored.Difference, &t
		}
	}
	b.SetRowFiles(tables)
	description, err = b.Describe()
	return description, isSame, err
}
