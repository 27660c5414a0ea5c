package operator

import (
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
	"github.com/weir-ml/weir/workflow"
)

// rowBase is the stack that a table may be stored on. The zero value means that there is none.
type rowBase struct {
	// Files is the table of the version in Dir.
	Dir       string
	Files     *rowfile.Table
	MaxLayers int
	// IsRepair is set if that version is an earlier export of the model. The stack is then the one that it is stored on.
	IsRepair bool
	// IsParent is set if the stack is the table of the model that the training job began with.
	IsParent bool
}

func (b rowBase) stack() rowfile.Stack {
	if b.Files == nil {
		return nil
	}
	stack := b.Files.Stack(b.Dir)
	if b.IsRepair {
		return stack[:len(stack)-1]
	}
	return stack
}

// exportPlan is what the first worker decides for all (RW1).
type exportPlan struct {
	Dir    string
	Tables []tablePlan
	// TriesChanged is set if the checkpoint has inherited chunks, whose rows the bases should have.
	TriesChanged bool
}

type tablePlan struct {
	Base rowBase
	// Wanted selects the rows that the first worker looks up for the drift baseline.
	Wanted rowdisk.Filter
}

// tableExport writes the streamed tables of a model to the directory of its bundle. All workers run it alike, up to the commit.
type tableExport struct {
	exportPlan
	step    Step
	trained model.Trained
	bundle  *model.Bundle
	model   *model.Model
	copies  []*rowdisk.Copy
}

func streamedTables(b *model.Bundle) (copies []*rowdisk.Copy) {
	for _, table := range b.AllRowReaders() {
		copies = append(copies, table.(*rowdisk.Copy)) // readTrained uses no other reader.
	}
	return copies
}

// writeTables runs a tableExport in the first worker, and returns the lists of the files.
func writeTables(ctx context.Context, step Step, dir string, trained model.Trained, b *model.Bundle, m *model.Model) (_ []*rowfile.Table, err error) {
	e := &tableExport{step: step, trained: trained, bundle: b, model: m, copies: streamedTables(b)}
	if len(e.copies) == 0 {
		return nil, nil
	}
	e.exportPlan, err = fromFirst(ctx, step.workers, func(ctx context.Context) (exportPlan, error) {
		plan, err := e.plan(ctx, dir)
		return plan, CheckpointError(err)
	})
	if err != nil {
		return nil, err
	}
	return e.write(ctx)
}

// writeShareOfTables is all that the other workers do. It returns only with an error. If the model has no large table, they wait
// for a plan until they are stopped.
func writeShareOfTables(ctx context.Context, step Step) error {
	step.Notes = nil
	plan, err := fromFirst[exportPlan](ctx, step.workers, nil)
	if err != nil {
		return err
	}
	config, err := decodeSettings[workflow.ExportConfig](step)
	if err != nil {
		return err
	}
	b, m, err := readTrained(ctx, step, config.Model)
	if err != nil {
		return err
	}
	if err := requireSortMemory(step, config.Model, b, m); err != nil {
		return err
	}
	e := &tableExport{exportPlan: plan, step: step, trained: config.Model, bundle: b, model: m, copies: streamedTables(b)}
	_, err = e.write(ctx)
	return err
}

func (e *tableExport) plan(ctx context.Context, dir string) (exportPlan, error) {
	plan := exportPlan{Dir: dir}
	bases, err := findRowBases(ctx, e.step, dir, e.trained, e.copies)
	if err != nil {
		return plan, err
	}
	for i, base := range bases {
		plan.Tables = append(plan.Tables, tablePlan{Base: base, Wanted: e.copies[i].Wanted()})
	}
	if e.trained.Prefix != "" || slices.ContainsFunc(bases, func(base rowBase) bool { return !base.IsParent }) {
		return plan, nil
	}
	manifest, err := checkpoint.Read(ctx, e.step.Store, e.trained.Checkpoint)
	for i := 0; i < len(e.copies) && err == nil && !plan.TriesChanged; i++ {
		plan.TriesChanged, err = reader.InheritsRows(ctx, e.step.Store, manifest, i)
	}
	return plan, err
}

func (e *tableExport) write(ctx context.Context) ([]*rowfile.Table, error) {
	if e.TriesChanged {
		tables, err := e.writeChanged(ctx)
		if _, isLost := errors.AsType[lostBaseError](err); !isLost && !errors.Is(err, errOtherRows) {
			return tables, err
		}
		e.step.Logger.Info("the export reads all rows of its checkpoint", "reason", err)
	}
	return e.writeAll(ctx)
}

// writeChanged reads only the chunks that a warm start has written, and takes the other rows from the files of its parent. That
// yields other rows if the job has also removed some. It then stores nothing in the directory, and returns errOtherRows.
func (e *tableExport) writeChanged(ctx context.Context) ([]*rowfile.Table, error) {
	manifest, err := checkpoint.Read(ctx, e.step.Store, e.trained.Checkpoint)
	if err != nil {
		return nil, CheckpointError(err)
	}
	return e.writeVerified(ctx, true, func(upload *rowUpload, i int) (*writtenTable, error) {
		return newRowWriter(upload, i, e.copies[i], e.Tables[i]).writeChanged(ctx, func(ctx context.Context, keys rowfile.Span) rowdisk.Source {
			return reader.WrittenRows(ctx, e.step.Store, manifest, i, e.copies[i].Dimension, keys)
		})
	})
}

// writeAll reads all rows.
func (e *tableExport) writeAll(ctx context.Context) ([]*rowfile.Table, error) {
	isRepair := slices.ContainsFunc(e.Tables, func(t tablePlan) bool { return t.Base.IsRepair })
	tables, err := e.writeVerified(ctx, isRepair, func(upload *rowUpload, i int) (*writtenTable, error) {
		table, err := newRowWriter(upload, i, e.copies[i], e.Tables[i]).writeAll(ctx)
		if lost, ok := errors.AsType[lostBaseError](err); ok {
			e.step.Notes.Notef("the embedding rows are stored whole, because those of an earlier version are unreadable: %v", lost)
			return newRowWriter(upload, i, e.copies[i], tablePlan{Wanted: e.Tables[i].Wanted}).writeAll(ctx)
		}
		return table, err
	})
	if errors.Is(err, errOtherRows) { // The source knows whether it is damaged. If it is not, a local disk is.
		if err := e.step.workers.dismiss(ctx); err != nil {
			return nil, err
		}
		for _, err := range e.copies[0].Source(ctx) {
			if err != nil {
				return nil, CheckpointError(err)
			}
		}
	}
	return tables, err
}

// writeVerified calls write for each table. It returns errOtherRows unless their files have the digest of the model.
func (e *tableExport) writeVerified(ctx context.Context, holdsAll bool, write func(*rowUpload, int) (*writtenTable, error)) ([]*rowfile.Table, error) {
	upload := &rowUpload{store: e.step.Store, workers: e.step.workers, dir: e.Dir, holdsAll: holdsAll}
	defer upload.close()
	var written []*writtenTable
	var tables []*rowfile.Table
	var digests []sparse.Digest
	var held []heldFile
	for i := range e.copies {
		w, err := write(upload, i)
		if err != nil {
			return nil, err
		}
		digest, err := w.table.Digest()
		if err != nil {
			return nil, err
		}
		written, tables = append(written, w), append(tables, w.table)
		digests, held = append(digests, digest), append(held, w.held...)
	}
	if e.bundle.ComputeDigest(e.model, digests...) != e.bundle.ParametersDigest() {
		return nil, errOtherRows
	}
	if err := upload.commit(ctx, held); err != nil {
		return nil, err
	}
	for i, w := range written {
		err := e.copies[i].Keep(e.Tables[i].Wanted, func(keep func(int, []byte) error) error {
			return upload.readStaged(ctx, w.wanted, func(_ context.Context, file int, content []byte) error { return keep(file, content) })
		})
		if err != nil {
			return nil, err
		}
	}
	return tables, nil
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
		base := rowBase{Dir: from, Files: files, MaxLayers: maxLayers, IsRepair: from == dir, IsParent: from != dir && from == trained.Base.Prefix}
		stack := base.stack()
		if slices.ContainsFunc(stack, func(l rowfile.Level) bool { return l.Dir == dir }) ||
			!stack.Suits(tables[i].Dimension, rowfile.NumFiles(tables[i].Rows, tables[i].Dimension)) {
			continue
		}
		bases[i] = base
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
