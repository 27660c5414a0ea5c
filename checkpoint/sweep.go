package checkpoint

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/checkpoint/loopfiles"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/internal/blob"
)

// Sweep garbage collects the checkpoints of a training job. It deletes all manifests except those in retained, which
// are keys of committed manifests, and then every chunk that no kept manifest references. It deletes nothing if a kept
// manifest is unreadable. Objects of versions after the latest kept one remain, because they may yet be committed.
// The output files of a custom training loop are deleted with their checkpoints. Chunks that a later job shares remain.
//
// Writers need not coordinate with Sweep, and retained may be stale, provided that whenever the caller keeps a
// checkpoint, it also keeps all committed checkpoints from that one's Base on. This is safe because a checkpoint
// references a chunk in only two cases:
//
//   - The chunk was written for that version. Sweep considers it only after the version has been committed.
//   - The writer's base references the chunk. A writer's base never moves back, so either the base is in retained, which
//     protects the chunk, or it is newer than kept, and the same argument applies to it.
func Sweep(ctx context.Context, store blob.Store, training string, retained []string) (deleted []blob.Object, err error) {
	var newest uint64
	var points []loopfiles.Point
	referenced := make(map[string]bool)
	for _, key := range retained {
		m, err := Read(ctx, store, key)
		if err != nil {
			return nil, fmt.Errorf("sweep: %w", err)
		}
		newest = max(newest, m.Version)
		points = append(points, loopfiles.Point{Lineage: m.Lineage, Version: m.Version})
		for i := range m.Parts {
			for chunk, err := range m.chunksOf(ctx, store, i) {
				if err != nil {
					return nil, fmt.Errorf("sweep: %w", err)
				}
				referenced[chunk.Key(training)] = true
			}
		}
	}
	if len(retained) == 0 {
		return nil, nil
	}
	dir := root + training + "/"
	objects, err := store.List(ctx, dir)
	if err != nil {
		return nil, fmt.Errorf("checkpoint: sweep: %w", err)
	}
	var manifests, chunks []blob.Object
	for _, object := range objects {
		switch {
		case manifestKey.MatchString(object.Key):
			if versionOf(object.Key) <= newest && !slices.Contains(retained, object.Key) {
				manifests = append(manifests, object)
			}
		case strings.HasPrefix(object.Key, dir+chunkDir):
			// Versions are zero-padded, so key order is version order.
			if object.Key < fmt.Sprintf("%s%s%012d/", dir, chunkDir, newest+1) && !referenced[object.Key] {
				chunks = append(chunks, object)
			}
		}
	}
	// Delete manifests first, so that none references a deleted chunk.
	for _, objects := range [][]blob.Object{manifests, chunks} {
		if err := blob.DeleteObjects(ctx, store, objects); err != nil {
			return nil, fmt.Errorf("checkpoint: sweep: %w", err)
		}
	}
	deleted = append(manifests, chunks...)
	if slices.ContainsFunc(objects, func(o blob.Object) bool { return tablestore.IsAnchor(o.Key) }) {
		tables, err := sweepTables(ctx, store, training, newest, referenced)
		if err != nil {
			return nil, fmt.Errorf("checkpoint: sweep the tables: %w", err)
		}
		deleted = append(deleted, tables...)
	}
	if !slices.ContainsFunc(objects, func(o blob.Object) bool { return strings.HasPrefix(o.Key, loopfiles.Prefix(training)) }) {
		return deleted, nil
	}
	files, err := loopfiles.Sweep(ctx, store, training, points)
	if err != nil {
		return nil, fmt.Errorf("checkpoint: sweep the output files: %w", err)
	}
	return append(deleted, files...), nil
}

// sweepTables deletes the chunks up to version newest in a job's table directory that are neither referenced nor held.
func sweepTables(ctx context.Context, store blob.Store, training string, newest uint64, referenced map[string]bool) ([]blob.Object, error) {
	dir, err := tablestore.ReadAnchor(ctx, store, tablestore.AnchorKey(training))
	if dir == "" {
		return nil, err
	}
	objects, err := store.List(ctx, dir.Prefix())
	if err != nil {
		return nil, err
	}
	held, err := dir.Held(ctx, store)
	if err != nil {
		return nil, err
	}
	end := fmt.Sprintf("%s%012d/", dir.Prefix(), newest+1)
	objects = slices.DeleteFunc(objects, func(o blob.Object) bool { return o.Key >= end || dir.IsHold(o.Key) || referenced[o.Key] || held[o.Key] })
	return objects, blob.DeleteObjects(ctx, store, objects)
}
