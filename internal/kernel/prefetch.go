package kernel

import (
	"runtime"
	"unsafe"
)

// Prefetch loads memory regions into the CPU cache ahead of their use. Each region starts at one of the pointers and is
// size bytes long.
func Prefetch(pieces []*byte, size int) { prefetch(pieces, size) }

// prefetchPortable reads one byte of each cache line. The loads overlap with each other, but not with later code.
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
