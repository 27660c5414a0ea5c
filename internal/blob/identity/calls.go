package identity

import (
	"context"
	"io"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/hang"
)

// call passes the verified store to f, unless it hangs.
func call[T any](ctx context.Context, s *Store, f func(context.Context, blob.Store) (T, error)) (T, error) {
	if s.cfg.FailFast {
		ctx = hang.FailFast(ctx)
	}
	return hang.Do(ctx, s.guard, func(ctx context.Context) (result T, err error) {
		store, err := s.await(ctx)
		if err != nil {
			return result, err
		}
		return f(ctx, store)
	})
}

// run is call for a function without a result.
func (s *Store) run(ctx context.Context, f func(context.Context, blob.Store) error) error {
	_, err := call(ctx, s, func(ctx context.Context, store blob.Store) (struct{}, error) { return struct{}{}, f(ctx, store) })
	return err
}

// Put implements blob.Store.
func (s *Store) Put(ctx context.Context, key string, content []byte) error {
	return s.run(ctx, func(ctx context.Context, store blob.Store) error { return store.Put(ctx, key, content) })
}

// PutUnsynced implements blob.Store.
func (s *Store) PutUnsynced(ctx context.Context, key string, content []byte) error {
	return s.run(ctx, func(ctx context.Context, store blob.Store) error { return store.PutUnsynced(ctx, key, content) })
}

// Delete implements blob.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	return s.run(ctx, func(ctx context.Context, store blob.Store) error { return store.Delete(ctx, key) })
}

// DeleteBatch implements blob.BatchDeleter.
func (s *Store) DeleteBatch(ctx context.Context, keys []string) error {
	return s.run(ctx, func(ctx context.Context, store blob.Store) error { return blob.DeleteKeys(ctx, store, keys) })
}

// Create implements blob.Store.
func (s *Store) Create(ctx context.Context, key string, content []byte) (bool, error) {
	return call(ctx, s, func(ctx context.Context, store blob.Store) (bool, error) { return store.Create(ctx, key, content) })
}

// Get implements blob.Store.
func (s *Store) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	return call(ctx, s, func(ctx context.Context, store blob.Store) ([]byte, error) { return store.Get(ctx, key, limit) })
}

// List implements blob.Store.
func (s *Store) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	return call(ctx, s, func(ctx context.Context, store blob.Store) ([]blob.Object, error) { return store.List(ctx, prefix) })
}

// Touch implements blob.Store.
func (s *Store) Touch(ctx context.Context, key string) (bool, error) {
	return call(ctx, s, func(ctx context.Context, store blob.Store) (bool, error) { return store.Touch(ctx, key) })
}

// Stat implements blob.Stater.
func (s *Store) Stat(ctx context.Context, key string) (blob.Object, error) {
	return call(ctx, s, func(ctx context.Context, store blob.Store) (blob.Object, error) { return blob.Stat(ctx, store, key) })
}

// Stream implements blob.Streamer. A stream that is open waits for the end of a hang.
func (s *Store) Stream(ctx context.Context, key string, limit int64) (io.ReadCloser, int64, error) {
	type stream struct {
		content io.ReadCloser
		size    int64
	}
	opened, err := call(ctx, s, func(ctx context.Context, store blob.Store) (opened stream, err error) {
		opened.content, opened.size, err = blob.Stream(ctx, store, key, limit)
		return opened, err
	})
	return opened.content, opened.size, err
}

// Walk implements blob.Walker. A walk that has begun waits for the end of a hang, because visit must not outlive it.
func (s *Store) Walk(ctx context.Context, prefix string, visit func(blob.Object) error) error {
	store, err := call(ctx, s, func(_ context.Context, store blob.Store) (blob.Store, error) { return store, nil })
	if err != nil {
		return err
	}
	return blob.Walk(ctx, store, prefix, visit)
}
