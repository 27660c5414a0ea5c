package kernel

import (
	"runtime"
	"unsafe"
)

// Prefetch asks memory for pieces of a size in bytes, so that they are in the cache when they are used. It changes nothing. Each pointer is the
// first byte of a piece.
func Prefetch(pieces []*byte, size int) { prefetch(pieces, size) }

// prefetchPortable reads a byte of each cache line. The loads overlap each other, but not what follows them.
func prefetchPortable(pieces []*byte, size int) {
	const lineBytes = 64
	sum := byte(0)
	for _, first := range pieces {
		piece := unsafe.Slice(first, size)
		for i := 0; i < size; i += lineBytes {
			sum += piece[i]
		}
	}
	runtime.KeepAlive(sum)
}
