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

// TryAcquire reserves more bytes for a request whose total size is then size, and reports whether it succeeded.
func (r *MemoryLimiter) TryAcquire(more, size int) bool {
	most := r.max
	if size > SmallBytes {
		most -= most / 8
	}
	if r.used.Add(int64(more)) <= most {
		return true
	}
	r.used.Add(-int64(more))
	return false
}

// Release returns bytes reserved by TryAcquire.
func (r *MemoryLimiter) Release(bytes int) { r.used.Add(-int64(bytes)) }
