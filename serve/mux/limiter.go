package mux

import "sync/atomic"

// SmallBytes is the size of the largest request that counts as small.
const SmallBytes = 64 << 10

// MemoryLimiter bounds the total size of a process's in-flight requests. One eighth is reserved for small requests, so
// that large ones cannot starve them. Its methods are safe for concurrent use.
type MemoryLimiter struct {
	max  int64
	used atomic.Int64
}

// NewMemoryLimiter returns a limiter with the given capacity.
func NewMemoryLimiter(bytes int64) *MemoryLimiter { return &MemoryLimiter{max: bytes} }

// TryAcquire reserves n more bytes for a request, and reports whether it succeeded. size is the total size of the
// request, including those n bytes.
func (l *MemoryLimiter) TryAcquire(n, size int) bool {
	limit := l.max
	if size > SmallBytes {
		limit -= limit / 8
	}
	if l.used.Add(int64(n)) <= limit {
		return true
	}
	l.used.Add(-int64(n))
	return false
}

// Release returns bytes reserved by TryAcquire.
func (l *MemoryLimiter) Release(bytes int) { l.used.Add(-int64(bytes)) }
