package blob

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"
)

// memory is an in-memory Store for tests.
type memory struct {
	mu      sync.Mutex // guards the fields below
	objects map[string]memoryObject
	// entries lists the keys and subdirectories that each directory has had, so that List does not visit all objects.
	entries map[string]map[string]bool
}

type memoryObject struct {
	content  []byte
	modified time.Time
}

func newMemory() *memory {
	return &memory{objects: make(map[string]memoryObject), entries: make(map[string]map[string]bool)}
}

// directoryOf returns a key or prefix up to its last slash.
func directoryOf(key string) string { return key[:strings.LastIndexByte(key, '/')+1] }

func (m *memory) store(key string, content []byte) {
	m.objects[key] = memoryObject{bytes.Clone(content), time.Now()}
	for entry := key; entry != ""; {
		dir := directoryOf(strings.TrimSuffix(entry, "/"))
		if m.entries[dir] == nil {
			m.entries[dir] = make(map[string]bool)
		}
		m.entries[dir][entry], entry = true, dir
	}
}

// appendObjects appends the objects below a directory that have the prefix.
func (m *memory) appendObjects(objects []Object, dir, prefix string) []Object {
	for entry := range m.entries[dir] {
		if !strings.HasPrefix(entry, prefix) {
			continue
		}
		if object, exists := m.objects[entry]; exists {
			objects = append(objects, Object{Key: entry, Bytes: int64(len(object.content)), Modified: object.modified})
		}
		objects = m.appendObjects(objects, entry, prefix)
	}
	return objects
}

func (m *memory) Put(ctx context.Context, key string, content []byte) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.store(key, content)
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
	m.store(key, content)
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
		return nil, NotFound(key)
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
	objects := m.appendObjects(nil, directoryOf(prefix), prefix)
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
