package gc

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/internal/blob"
)

// The chunks of a large embedding table are deleted with the checkpoints of their run, unless a later job shares them. A pass
// deletes those once that job's checkpoints are gone too (H9).

// TableDirs returns the table directories of a run. It must be called before the run's checkpoints are deleted.
func TableDirs(ctx context.Context, store blob.Store, run string) (dirs []tablestore.Dir, err error) {
	err = blob.Walk(ctx, store, "checkpoints/"+run+"/", func(o blob.Object) error {
		if !tablestore.IsAnchor(o.Key) {
			return nil
		}
		dir, err := tablestore.ReadAnchor(ctx, store, o.Key)
		if dir != "" {
			dirs = append(dirs, dir)
		}
		return err
	})
	return dirs, err
}

// UnusedChunks returns the keys of the chunks in the directories of an ended run that no checkpoint needs.
func UnusedChunks(ctx context.Context, store blob.Store, dirs []tablestore.Dir) (keys []string, err error) {
	for _, dir := range dirs {
		objects, err := unusedIn(ctx, store, dir)
		if err != nil {
			return nil, err
		}
		for _, o := range objects {
			if !dir.IsHold(o.Key) { // A retry of its job may be about to write it again.
				keys = append(keys, o.Key)
			}
		}
	}
	return keys, nil
}

// deleteWithTables calls deleteCheckpoints for a run that has ended, and then deletes the chunks that this has left unused.
func deleteWithTables(ctx context.Context, store blob.Store, run string, deleteCheckpoints func() error) error {
	dirs, err := TableDirs(ctx, store, run)
	if err != nil {
		return err
	}
	if err := deleteCheckpoints(); err != nil {
		return err
	}
	keys, err := UnusedChunks(ctx, store, dirs)
	if err != nil {
		return err
	}
	return blob.DeleteKeys(ctx, store, keys)
}

// unusedIn returns the objects in a directory that neither a manifest of its job nor a later job needs. Those include the
// chunks of a checkpoint that is being written. It returns none if a manifest or a hold is unreadable.
func unusedIn(ctx context.Context, store blob.Store, dir tablestore.Dir) ([]blob.Object, error) {
	objects, err := store.List(ctx, dir.Prefix())
	if err != nil {
		return nil, err
	}
	isNeeded, err := neededIn(ctx, store, dir)
	if blob.IsLost(err) || errors.Is(err, checkpoint.ErrDamaged) || errors.Is(err, checkpoint.ErrNewer) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(objects, func(o blob.Object) bool { return isNeeded[o.Key] }), nil
}

func neededIn(ctx context.Context, store blob.Store, dir tablestore.Dir) (map[string]bool, error) {
	manifests, err := store.List(ctx, tablestore.ManifestPrefix(dir.Training()))
	if err != nil {
		return nil, err
	}
	isNeeded, err := dir.Held(ctx, store) // The order matters; see package tablestore.
	if err != nil {
		return nil, err
	}
	for _, manifest := range manifests {
		keys, err := checkpoint.ChunkKeys(ctx, store, manifest.Key)
		if err != nil {
			return nil, err
		}
		for _, key := range keys {
			isNeeded[key] = true
		}
	}
	return isNeeded, nil
}

// collectTables deletes the old objects of a table directory that are unused, and subtracts them from its unit.
func (p *pass) collectTables(ctx context.Context, u *unit) error {
	if p.mode == Measure || !u.oldest.Before(p.removedCutoff) {
		return nil
	}
	if err := p.flush(ctx); err != nil { // Manifests that are garbage must not keep chunks.
		return err
	}
	objects, err := unusedIn(ctx, p.store, u.tables)
	if err != nil {
		return err
	}
	objects = slices.DeleteFunc(objects, func(o blob.Object) bool { return !o.Modified.Before(p.removedCutoff) })
	var garbage unit
	for batch := range slices.Chunk(objects, blob.BatchKeys) {
		var deleted []bool
		if p.mode == Prune {
			units := make([]unit, len(batch))
			for i, o := range batch {
				units[i] = unitOfKey(o, p.removedCutoff)
			}
			if deleted, err = p.deleteUnits(ctx, units); err != nil {
				return err
			}
		}
		for i, o := range batch {
			if p.mode != Prune || deleted[i] {
				garbage.add(o)
			}
		}
	}
	if garbage.objects > 0 {
		p.tally.addGarbage(string(u.tables), garbage.objects, garbage.bytes, garbage.newest)
		u.objects, u.bytes = u.objects-min(garbage.objects, u.objects), u.bytes-min(garbage.bytes, u.bytes)
	}
	return nil
}
