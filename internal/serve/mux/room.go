package mux

import "sync/atomic"

// SmallBytes is the size up to which requests count as small.
const SmallBytes = 64 << 10

// Room bounds the bytes of all requests that a process holds. An eighth of it is left to small ones, so that large ones do not lock
// them out. Its methods may be called from several goroutines at once.
type Room struct {
	max  int64
	used atomic.Int64
}

// NewRoom returns room for some bytes.
func NewRoom(bytes int64) *Room { return &Room{max: bytes} }

// Take reports whether there is room for more bytes of a request, which then has size bytes in all. Give returns them.
func (r *Room) Take(more, size int) bool {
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

// Give returns bytes that were taken.
func (r *Room) Give(bytes int) { r.used.Add(-int64(bytes)) }
