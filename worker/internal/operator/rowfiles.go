package operator

import (
	"context"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// A table is stored whole if its changes exceed 1/wholeShare of its size. Each version stores all changes since the base, so
// a higher limit would cost more on the days in between than it saves in bases.
const wholeShare = 8

// rowBase is the whole files of a table in an earlier version. The zero value means that there are none.
type rowBase struct {
	table *rowfile.Table
	dir   string
}

// writeTables writes the streamed tables of a model to the directory of its bundle, and returns the lists of their files.
func writeTables(ctx context.Context, step Step, dir string, trained model.Trained, b *model.Bundle) ([]*rowfile.Table, error) {
	tables := make([]*rowfile.Table, len(b.AllRowReaders()))
	if len(tables) == 0 {
		return nil, nil
	}
	bases, err := findRowBases(ctx, step, dir, trained)
	for i := 0; i < len(tables) && err == nil; i++ {
		table := b.TableAt(i).(*rowdisk.Copy) // readTrained uses no other reader.
		var base rowBase
		if i < len(bases) && bases[i].dir != dir && bases[i].table.Dimension == table.Dimension {
			base = bases[i]
		}
		tables[i], err = writeRowFiles(ctx, step.Store, dir, i, table, base)
		if lost, ok := errors.AsType[lostBaseError](err); ok {
			step.Notes.Notef("the embedding rows are stored whole, because those of an earlier version are unreadable: %v", lost.error)
			tables[i], err = writeRowFiles(ctx, step.Store, dir, i, table, rowBase{})
		}
	}
	return tables, CheckpointError(err)
}

// findRowBases returns a base for each table of the nearest version of the same name that a model continues. If the model was
// exported to dir before, it returns the bases of that export, so that this one can repair it.
func findRowBases(ctx context.Context, step Step, dir string, trained model.Trained) (bases []rowBase, err error) {
	candidates := []string{dir}
	for parent := trained.Base; parent != nil; parent = parent.Base {
		if path.Dir(parent.Prefix) == path.Dir(dir) {
			candidates = append(candidates, parent.Prefix)
		}
	}
	for _, candidate := range candidates {
		description, err := step.Store.Get(ctx, path.Join(candidate, model.DescriptionFile), model.MaxDescriptionBytes)
		if err != nil && !blob.IsLost(err) {
			return nil, err
		}
		var b model.Bundle
		if json.Unmarshal(description, &b) != nil || slices.Contains(b.FurtherRowFiles, nil) {
			continue
		}
		for _, files := range b.AllRowFiles() {
			if _, err := files.Digest(); err != nil {
				return nil, nil // The description is invalid.
			}
			table, baseDir := files.Base(candidate)
			// This protects the base from garbage collection until the new description names it.
			if _, err := step.Store.Touch(ctx, path.Join(baseDir, model.DescriptionFile)); err != nil {
				return nil, err
			}
			bases = append(bases, rowBase{table, baseDir})
		}
		break
	}
	return bases, nil
}

// lostBaseError reports a missing or damaged file of a base.
type lostBaseError struct{ error }

// writeRowFiles writes a streamed table to the directory of a bundle, and returns the list of its files. The source is
// verified before the first write, and the files depend only on the rows, so replacing existing ones is safe.
func writeRowFiles(ctx context.Context, store blob.Store, dir string, index int, table *rowdisk.Copy, base rowBase) (*rowfile.Table, error) {
	t := &rowfile.Table{Index: index, Dimension: table.Dimension, Files: make([]rowfile.Entry, rowfile.NumFiles(table.Rows, table.Dimension))}
	storeWhole := storeRowFile(ctx, store, dir, t)
	if base.table == nil {
		return t, table.Sort(ctx, storeWhole)
	}
	var mu sync.Mutex // guards isDecided and t.Difference; the first file holds it until it has decided
	isDecided := false
	return t, table.Sort(ctx, func(i int, content []byte) (err error) {
		var changes []byte
		mu.Lock()
		if !isDecided { // Keys are hashes, so any file stands for all of them.
			isDecided = true
			if changes, err = diffRowFile(ctx, store, content, base, i, len(t.Files)); err == nil && len(changes) <= len(content)/wholeShare {
				t.Difference = &rowfile.Difference{Base: path.Base(base.dir), BaseFiles: base.table.Files, Changes: make([]rowfile.Stored, len(t.Files))}
			}
		}
		mu.Unlock()
		if err == nil && t.Difference == nil {
			return storeWhole(i, content)
		}
		if err == nil && changes == nil {
			changes, err = diffRowFile(ctx, store, content, base, i, len(t.Files))
		}
		if err == nil {
			t.Files[i], err = rowfile.Describe(content)
		}
		if err != nil {
			return err
		}
		t.Difference.Changes[i] = rowfile.StoredOf(changes)
		return store.Put(ctx, path.Join(dir, t.Difference.Changes[i].Name()), changes)
	})
}

// diffRowFile returns the changes of file i of n from a base.
func diffRowFile(ctx context.Context, store blob.Store, content []byte, base rowBase, i, n int) ([]byte, error) {
	f, err := rowfile.Parse(content)
	if err != nil {
		return nil, err
	}
	changes, err := rowfile.Diff(f, base.table.Range(reader.Getter(ctx, store), base.dir, i, n))
	if errors.Is(err, rowfile.ErrDamaged) || blob.IsLost(err) || errors.Is(err, blob.ErrTooLarge) {
		err = lostBaseError{err}
	}
	return changes, err
}

// storeRowFile returns a function that writes file i of a table to dir, and records its entry in t. It may be called
// concurrently for different files.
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
	for _, t := range b.AllRowFiles() {
		for _, key := range t.Keys(from) {
			name, isOwn := strings.CutPrefix(key, from+"/")
			if !isOwn {
				continue
			}
			content, err := store.Get(ctx, key, rowfile.MaxFileBytes)
			if err != nil {
				return err
			}
			if err := store.Put(ctx, path.Join(to, name), content); err != nil {
				return err
			}
		}
	}
	return nil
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
