package blob

import (
	"context"
	"strings"
)

// WithPrefix returns a view of the keys of store that start with prefix, a directory such as "checkpoints/42/clean/".
// Keys in the view are relative to prefix.
func WithPrefix(store Store, prefix string) Store { return prefixStore{store, prefix} }

type prefixStore struct {
	store  Store
	prefix string
}

func (b prefixStore) Put(ctx context.Context, key string, content []byte) error {
	return b.store.Put(ctx, b.prefix+key, content)
}

func (b prefixStore) PutUnsynced(ctx context.Context, key string, content []byte) error {
	return b.store.PutUnsynced(ctx, b.prefix+key, content)
}

func (b prefixStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	return b.store.Create(ctx, b.prefix+key, content)
}

func (b prefixStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	return b.store.Get(ctx, b.prefix+key, limit)
}

func (b prefixStore) List(ctx context.Context, prefix string) ([]Object, error) {
	objects, err := b.store.List(ctx, b.prefix+prefix)
	for i := range objects {
		objects[i].Key = strings.TrimPrefix(objects[i].Key, b.prefix)
	}
	return objects, err
}

func (b prefixStore) Touch(ctx context.Context, key string) (bool, error) {
	return b.store.Touch(ctx, b.prefix+key)
}

func (b prefixStore) Delete(ctx context.Context, key string) error {
	return b.store.Delete(ctx, b.prefix+key)
}

// Close does nothing, because the view does not own the underlying store.
func (b prefixStore) Close() error { return nil }
