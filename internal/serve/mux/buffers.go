package mux

import (
	"math/bits"
	"sync"
	"unsafe"
)

// Body buffers are pooled by size class, because allocating, zeroing and collecting them costs more than reading the
// data.
const (
	minSizeClass = 10 // log2 of the size
	maxSizeClass = 25
)

var buffers [maxSizeClass - minSizeClass + 1]sync.Pool // class i holds *byte pointers to buffers of 2^(minSizeClass+i) bytes

// GetBuffer returns a buffer of the given length with arbitrary contents.
func GetBuffer(size int) []byte {
	class := max(bits.Len(uint(max(size, 1)-1)), minSizeClass)
	if class > maxSizeClass {
		return make([]byte, size)
	}
	if first, ok := buffers[class-minSizeClass].Get().(*byte); ok {
		return unsafe.Slice(first, 1<<class)[:size]
	}
	return make([]byte, size, 1<<class)
}

// PutBuffer returns a buffer to the pool. The caller must not use it afterward. Buffers whose capacity is not a size
// class are ignored.
func PutBuffer(b []byte) {
	class := bits.Len(uint(cap(b))) - 1
	if cap(b) == 0 || cap(b) != 1<<class || class < minSizeClass || class > maxSizeClass {
		return
	}
	buffers[class-minSizeClass].Put(unsafe.SliceData(b))
}
