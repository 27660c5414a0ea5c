package mlflow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
	"golang.org/x/sync/errgroup"
)

const (
	// maxRecordBytes is the read limit, and therefore also the write limit.
	maxRecordBytes = 16 << 20
	// maxConcurrentReads limits the records that are read concurrently.
	maxConcurrentReads = 16
)

// records stores small versioned JSON values of one type in the blob store:
//
//	PREFIX/ID/NUMBER
//
// An update creates the next number with a conditional write, so no update is lost even if two leaders overlap. Values
// are cached in memory.
type records[T any] struct {
	store  blob.Store
	prefix string

	mu        sync.Mutex // guards cache and allLoaded
	cache     map[string]record[T]
	allLoaded bool // all records have been read once
}

// record is an immutable value and its version number.
type record[T any] struct {
	number int
	value  *T
}

func newRecords[T any](store blob.Store, prefix string) *records[T] {
	return &records[T]{store: store, prefix: prefix, cache: make(map[string]record[T])}
}

// get returns a value, or nil if there is none. The caller must not modify it.
func (r *records[T]) get(ctx context.Context, id string) (*T, error) {
	found, err := r.load(ctx, id)
	return found.value, err
}

func (r *records[T]) load(ctx context.Context, id string) (record[T], error) {
	if strings.Contains(id, "/") || blob.CheckKey(r.prefix+id) != nil {
		return record[T]{}, nil
	}
	for {
		objects, err := r.store.List(ctx, r.prefix+id+"/")
		if err != nil || len(objects) == 0 {
			return record[T]{}, err
		}
		found, err := r.read(ctx, objects[len(objects)-1].Key)
		if !errors.Is(err, blob.ErrNotFound) { // Not found means that it was just superseded; retry.
			return found, err
		}
	}
}

// read returns the record with a key.
func (r *records[T]) read(ctx context.Context, key string) (record[T], error) {
	id, n, _ := strings.Cut(strings.TrimPrefix(key, r.prefix), "/")
	number, err := strconv.Atoi(n)
	if err != nil {
		return record[T]{}, fmt.Errorf("%s is not a valid record", key)
	}
	r.mu.Lock()
	known := r.cache[id]
	r.mu.Unlock()
	if known.number == number {
		return known, nil
	}
	content, err := r.store.Get(ctx, key, maxRecordBytes)
	if err != nil {
		return record[T]{}, err
	}
	read := record[T]{number: number}
	if err := json.Unmarshal(content, &read.value); err != nil { // null if it was removed
		return record[T]{}, fmt.Errorf("%s: %w", key, err)
	}
	r.cacheRecord(id, read)
	return read, nil
}

func (r *records[T]) cacheRecord(id string, found record[T]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if found.number > r.cache[id].number {
		r.cache[id] = found
	}
}

// all returns all values by id.
func (r *records[T]) all(ctx context.Context) (map[string]*T, error) {
	objects, err := r.store.List(ctx, r.prefix)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex // guards found
	found := make(map[string]*T)
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentReads)
	idOf := func(o blob.Object) string {
		id, _, _ := strings.Cut(strings.TrimPrefix(o.Key, r.prefix), "/")
		return id
	}
	for i, object := range objects {
		if i+1 < len(objects) && idOf(objects[i+1]) == idOf(object) {
			continue // superseded by the next key
		}
		group.Go(func() error {
			rec, err := r.read(groupCtx, object.Key)
			if errors.Is(err, blob.ErrNotFound) {
				rec, err = r.load(groupCtx, idOf(object))
			}
			if rec.value != nil {
				mu.Lock()
				defer mu.Unlock()
				found[idOf(object)] = rec.value
			}
			return err
		})
	}
	return found, group.Wait()
}

// exists reports whether any value matches. Only its first call reads the store, so it is cheap enough for every
// request that logs a value. Later calls see only what this leader has written or read.
func (r *records[T]) exists(ctx context.Context, matches func(*T) bool) (bool, error) {
	r.mu.Lock()
	allLoaded := r.allLoaded
	r.mu.Unlock()
	if !allLoaded {
		if _, err := r.all(ctx); err != nil {
			return false, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.allLoaded = true
	for _, known := range r.cache {
		if known.value != nil && matches(known.value) {
			return true, nil
		}
	}
	return false, nil
}

// update replaces a value with the result of f, which receives a copy, or nil for a new id. It calls f again after a
// conflict.
func (r *records[T]) update(ctx context.Context, id string, f func(*T) (*T, error)) (*T, error) {
	if err := blob.CheckKey(r.prefix + id); err != nil || strings.Contains(id, "/") {
		return nil, failf(codeInvalidValue, "invalid id %.100q", id)
	}
	for {
		current, err := r.load(ctx, id)
		if err != nil {
			return nil, err
		}
		value, err := copyOf(current.value)
		if err == nil {
			value, err = f(value)
		}
		if err != nil {
			return nil, err
		}
		content, err := json.Marshal(value)
		if err != nil {
			return nil, err
		}
		if len(content) > maxRecordBytes {
			return nil, failf(codeInvalidValue, "%s: metadata would take %d bytes, but the limit is %d; log long strings as artifacts",
				id, len(content), maxRecordBytes)
		}
		key := func(number int) string { return fmt.Sprintf("%s%s/%09d", r.prefix, id, number) }
		created, err := r.store.Create(ctx, key(current.number+1), content)
		if err != nil {
			return nil, err
		}
		if !created { // Conflict: retry with the new value.
			continue
		}
		r.cacheRecord(id, record[T]{current.number + 1, value})
		if current.number > 0 {
			err = r.store.Delete(ctx, key(current.number))
		}
		return value, err
	}
}

func copyOf[T any](value *T) (*T, error) {
	if value == nil {
		return nil, nil
	}
	text, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	copied := new(T)
	return copied, json.Unmarshal(text, copied)
}

// remove replaces a value with a tombstone. Keeping the version number prevents a later value under the same id from
// matching a stale cache entry.
func (r *records[T]) remove(ctx context.Context, id string) error {
	_, err := r.update(ctx, id, func(*T) (*T, error) { return nil, nil })
	return err
}
