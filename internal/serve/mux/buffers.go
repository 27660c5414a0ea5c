package mux

import (
	"math/bits"
	"sync"
	"unsafe"
)

// Bodies lie in buffers that are used again: making new ones, clearing them and collecting them takes longer than reading what comes.
const (
	leastBuffer = 10 // powers of two
	mostBuffer  = 25
)

var buffers [mostBuffer - leastBuffer + 1]sync.Pool // of *byte: the first one of 2^(leastBuffer+i)

// Borrow returns a buffer of some bytes, which have any values.
func Borrow(size int) []byte {
	class := max(bits.Len(uint(max(size, 1)-1)), leastBuffer)
	if class > mostBuffer {
		return make([]byte, size)
	}
	if first, ok := buffers[class-leastBuffer].Get().(*byte); ok {
		return unsafe.Slice(first, 1<<class)[:size]
	}
	return make([]byte, size, 1<<class)
}

// Return gives back a buffer that nobody looks at any more, and does nothing with memory that was not borrowed.
func Return(b []byte) {
	class := bits.Len(uint(cap(b))) - 1
	if cap(b) == 0 || cap(b) != 1<<class || class < leastBuffer || class > mostBuffer {
		return
	}
	buffers[class-leastBuffer].Put(unsafe.SliceData(b))
}
