package dataloader

import (
	"fmt"
	"unsafe"
)

// number is the element type of a table column. On the little-endian machines that package wire supports, its
// representation in memory equals that in a table file.
type number interface {
	float32 | int32 | uint32 | uint64
}

// bytesOf returns the memory of values without copying it.
func bytesOf[T number](values []T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(values))), sizeOf[T]()*len(values))
}

// stringBytes returns the memory of a string without copying it. The caller must not modify it.
func stringBytes(text string) []byte { return unsafe.Slice(unsafe.StringData(text), len(text)) }

// valuesIn is the inverse of bytesOf. It panics unless memory is an aligned array of T.
func valuesIn[T number](memory []byte) []T {
	first, size := unsafe.Pointer(unsafe.SliceData(memory)), sizeOf[T]()
	if uintptr(first)%uintptr(size) != 0 || len(memory)%size != 0 {
		panic(fmt.Sprintf("dataloader: %d bytes at %p are not an aligned array of %d-byte values", len(memory), first, size))
	}
	return unsafe.Slice((*T)(first), len(memory)/size)
}

func sizeOf[T number]() int {
	var value T
	return int(unsafe.Sizeof(value))
}
