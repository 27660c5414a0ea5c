package series

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
)

// Cache is an LRU cache of series for readers that poll, such as the console's training charts. It loads only the new
// chunks of a growing series. It is safe for concurrent use.
type Cache struct {
	store blob.Store
	bytes int

	mu      sync.Mutex // guards the fields below, but not the content of entries
	entries map[string]*cacheEntry
	clock   uint64 // logical clock, incremented on every use
}

type cacheEntry struct {
	lastUsed uint64 // clock value of the last use; this and bytes are guarded by Cache.mu
	bytes    int

	mu     sync.Mutex // guards the fields below; held while loading and while a caller reads the series
	keys   []string   // keys of the objects loaded into series, in order
	series *Series
}

// NewCache returns a cache that holds roughly the given number of bytes.
func NewCache(store blob.Store, bytes int) *Cache {
	return &Cache{store: store, bytes: bytes, entries: make(map[string]*cacheEntry)}
}

// Read calls f with the up-to-date series of a step. f must not modify or retain it.
func (c *Cache) Read(ctx context.Context, run, step string, f func(*Series) error) error {
	prefix := Prefix(run) + step + "/"
	entry := c.acquire(prefix)
	defer c.release(entry)
	entry.mu.Lock()
	defer entry.mu.Unlock()
	for {
		err := entry.refresh(ctx, c.store, prefix)
		if err == nil {
			return f(entry.series)
		}
		if !errors.Is(err, blob.ErrNotFound) {
			return err // The loaded chunks stay cached, so a retry resumes here.
		}
		entry.keys, entry.series = nil, nil // The chunks were compacted concurrently.
	}
}

// refresh loads new chunks. Order matters, so it reloads everything unless the new keys sort after the loaded ones.
func (v *cacheEntry) refresh(ctx context.Context, store blob.Store, prefix string) error {
	objects, err := store.List(ctx, prefix)
	if err != nil {
		return err
	}
	keys := make([]string, len(objects))
	for i, object := range objects {
		keys[i] = object.Key
	}
	if len(keys) < len(v.keys) || !slices.Equal(keys[:len(v.keys)], v.keys) || v.series == nil {
		v.keys, v.series = nil, new(Series)
	}
	for _, key := range keys[len(v.keys):] {
		if err := v.series.load(ctx, store, key, nil); err != nil {
			return err
		}
		v.keys = append(v.keys, key)
	}
	return nil
}

func (c *Cache) acquire(prefix string) *cacheEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock++
	v := c.entries[prefix]
	if v == nil {
		v = new(cacheEntry)
		c.entries[prefix] = v
	}
	v.lastUsed = c.clock
	return v
}

// release updates the size of an entry, and evicts the least recently used entries while the cache is over its limit.
func (c *Cache) release(entry *cacheEntry) {
	entry.mu.Lock()
	bytes := entry.series.bytes()
	entry.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	entry.bytes = bytes
	total := 0
	for _, entry := range c.entries {
		total += entry.bytes
	}
	for total > c.bytes && len(c.entries) > 1 {
		oldest := ""
		for prefix, entry := range c.entries {
			if oldest == "" || entry.lastUsed < c.entries[oldest].lastUsed {
				oldest = prefix
			}
		}
		total -= c.entries[oldest].bytes
		delete(c.entries, oldest)
	}
}

// overheadBytes approximates the memory of a series apart from its values.
const overheadBytes = 1 << 10

func (s *Series) bytes() int {
	if s == nil {
		return 0
	}
	total := overheadBytes + 8*cap(s.steps) + 8*cap(s.times)
	for _, s := range s.metrics {
		total += 4*cap(s.rows) + 8*cap(s.values)
	}
	return total
}
