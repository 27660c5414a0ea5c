// Package memo provides a bounded cache for values that are cheap to compute again.
package memo

import "sync"

// Map is a cache that drops all entries when it is full. The zero value is empty and safe for concurrent use.
type Map[K comparable, V any] struct {
	mu      sync.Mutex // guards entries
	entries map[K]V
}

// Get returns the cached value of a key, or the zero value and false.
func (m *Map[K, V]) Get(key K) (value V, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	value, ok = m.entries[key]
	return value, ok
}

// Put caches a value. It first empties the map if that has limit entries or more.
func (m *Map[K, V]) Put(key K, value V, limit int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.entries == nil || len(m.entries) >= limit {
		m.entries = make(map[K]V)
	}
	m.entries[key] = value
}
