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

func (s prefixStore) Put(ctx context.Context, key string, content []byte) error {
	return s.store.Put(ctx, s.prefix+key, content)
}

func (s prefixStore) PutUnsynced(ctx context.Context, key string, content []byte) error {
	return s.store.PutUnsynced(ctx, s.prefix+key, content)
}

func (s prefixStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	return s.store.Create(ctx, s.prefix+key, content)
}

func (s prefixStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	return s.store.Get(ctx, s.prefix+key, limit)
}

func (s prefixStore) List(ctx context.Context, prefix string) ([]Object, error) {
	objects, err := s.store.List(ctx, s.prefix+prefix)
	for i := range objects {
		objects[i].Key = strings.TrimPrefix(objects[i].Key, s.prefix)
	}
	return objects, err
}

func (s prefixStore) Touch(ctx context.Context, key string) (bool, error) {
	return s.store.Touch(ctx, s.prefix+key)
}

func (s prefixStore) Delete(ctx context.Context, key string) error {
	return s.store.Delete(ctx, s.prefix+key)
}

// Close does nothing, because the view does not own the underlying store.
func (s prefixStore) Close() error { return nil }
