package kernel

import (
	"runtime"
	"unsafe"
)

// Prefetch loads memory regions into the CPU cache ahead of their use. Each region starts at one of the pointers and is
// size bytes long.
func Prefetch(regions []*byte, size int) { prefetch(regions, size) }

// prefetchPortable reads one byte of each cache line. The loads overlap with each other, but not with later code.
func prefetchPortable(regions []*byte, size int) {
	const lineBytes = 64
	sum := byte(0)
	for _, start := range regions {
		region := unsafe.Slice(start, size)
		for i := 0; i < size; i += lineBytes {
			sum += region[i]
		}
	}
	runtime.KeepAlive(sum)
}
