package blob

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"
)

const (
	// BatchKeys is the most keys of one call of DeleteBatch. It is the limit of S3.
	BatchKeys = 1000
	// ConcurrentDeletes is how many requests delete keys one by one from a remote store.
	ConcurrentDeletes = 64
	// concurrentUnlinks is the same for a directory, where each takes a thread.
	concurrentUnlinks = 8
)

// BatchDeleter is a Store that can delete many objects faster than one by one. A type that wraps a Store should forward to
// the function DeleteKeys.
type BatchDeleter interface {
	// DeleteBatch implements the function DeleteKeys for 1 to BatchKeys valid keys.
	DeleteBatch(ctx context.Context, keys []string) error
}

// DeleteKeys removes objects in no particular order. Missing objects are not an error. If a key is invalid, it deletes
// nothing; after any other error, any of the objects may remain.
func DeleteKeys(ctx context.Context, store Store, keys []string) error {
	for _, key := range keys {
		if err := check(ctx, key); err != nil {
			return err
		}
	}
	deleter, ok := store.(BatchDeleter)
	if !ok {
		return DeleteSingly(ctx, keys, ConcurrentDeletes, store.Delete)
	}
	for batch := range slices.Chunk(keys, BatchKeys) {
		if err := deleter.DeleteBatch(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// DeleteObjects is DeleteKeys for the entries of a listing.
func DeleteObjects(ctx context.Context, store Store, objects []Object) error {
	return DeleteKeys(ctx, store, KeysOf(objects))
}

// KeysOf returns the keys of the entries of a listing.
func KeysOf(objects []Object) []string {
	keys := make([]string, len(objects))
	for i, o := range objects {
		keys[i] = o.Key
	}
	return keys
}

// DeleteSingly calls remove for each key, with the given concurrency, until a call fails.
func DeleteSingly(ctx context.Context, keys []string, concurrency int, remove func(ctx context.Context, key string) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrency)
	for _, key := range keys {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return remove(ctx, key)
		})
	}
	return group.Wait()
}

// DeleteAll deletes the objects whose keys begin with prefix.
func DeleteAll(ctx context.Context, store Store, prefix string) error {
	return DeleteFunc(ctx, store, prefix, func(Object) bool { return true })
}

// DeleteFunc deletes the objects whose keys begin with prefix, and for which isUnwanted returns true.
func DeleteFunc(ctx context.Context, store Store, prefix string, isUnwanted func(Object) bool) error {
	return WalkBatches(ctx, store, prefix, func(batch []Object) error {
		return DeleteObjects(ctx, store, slices.DeleteFunc(batch, func(o Object) bool { return !isUnwanted(o) }))
	})
}

// DeleteBatch implements BatchDeleter.
func (w *Watched) DeleteBatch(ctx context.Context, keys []string) error {
	return DeleteKeys(ctx, w.Store, keys)
}

func (s prefixStore) DeleteBatch(ctx context.Context, keys []string) error {
	full := make([]string, len(keys))
	for i, key := range keys {
		full[i] = s.prefix + key
	}
	return DeleteKeys(ctx, s.store, full)
}

func (d *directory) DeleteBatch(ctx context.Context, keys []string) error {
	return DeleteSingly(ctx, keys, concurrentUnlinks, d.Delete)
}
