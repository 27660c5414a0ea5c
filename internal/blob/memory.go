package blob

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// memory is an in-memory Store for tests.
type memory struct {
	mu      sync.Mutex // guards objects
	objects map[string]memoryObject
}

type memoryObject struct {
	content  []byte
	modified time.Time
}

func newMemory() *memory { return &memory{objects: make(map[string]memoryObject)} }

func (m *memory) Put(ctx context.Context, key string, content []byte) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects[key] = memoryObject{bytes.Clone(content), time.Now()}
	return nil
}

func (m *memory) PutUnsynced(ctx context.Context, key string, content []byte) error {
	return m.Put(ctx, key, content)
}

func (m *memory) Create(ctx context.Context, key string, content []byte) (bool, error) {
	if err := check(ctx, key); err != nil {
		return false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, exists := m.objects[key]; exists {
		return false, nil
	}
	m.objects[key] = memoryObject{bytes.Clone(content), time.Now()}
	return true, nil
}

func (m *memory) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	if err := check(ctx, key); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	object, exists := m.objects[key]
	if !exists {
		return nil, fmt.Errorf("blob: read %s: %w", key, ErrNotFound)
	}
	if size := int64(len(object.content)); size > limit {
		return nil, errTooLarge(key, size, limit)
	}
	return bytes.Clone(object.content), nil
}

func (m *memory) List(ctx context.Context, prefix string) ([]Object, error) {
	if err := CheckPrefix(prefix); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var objects []Object
	for key, object := range m.objects {
		if strings.HasPrefix(key, prefix) {
			objects = append(objects, Object{Key: key, Bytes: int64(len(object.content)), Modified: object.modified})
		}
	}
	slices.SortFunc(objects, func(a, b Object) int { return cmp.Compare(a.Key, b.Key) })
	return objects, nil
}

func (m *memory) Touch(ctx context.Context, key string) (bool, error) {
	if err := check(ctx, key); err != nil {
		return false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	object, exists := m.objects[key]
	if exists {
		m.objects[key] = memoryObject{object.content, time.Now()}
	}
	return exists, nil
}

func (m *memory) Delete(ctx context.Context, key string) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.objects, key)
	return nil
}

func (m *memory) Close() error { return nil }

// check returns an error if key is invalid or ctx is done. Every single-object operation starts with it.
func check(ctx context.Context, key string) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	return ctx.Err()
}
