//go:build 386 || amd64 || arm || arm64 || loong64 || mips64le || mipsle || ppc64le || riscv64 || wasm

// Package raw reinterprets numbers as bytes, and bytes as numbers, without copying.
//
// The build constraint names the little-endian machines: on them a slice of numbers in memory is its wire format. On any
// other machine the build fails here rather than the sums later.
package raw

import "unsafe"

// Bytes returns the memory of values as bytes.
func Bytes[T float32 | int32 | uint16 | uint32 | uint64](values []T) []byte {
	var value T
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(values))), int(unsafe.Sizeof(value))*len(values))
}

// Floats returns bytes as the numbers that they hold; nil for nil. They must be aligned, see AreAligned.
func Floats(b []byte) []float32 {
	return unsafe.Slice((*float32)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/4)
}

// AreAligned reports whether bytes lie in memory as numbers of this size must.
func AreAligned(b []byte, size uintptr) bool {
	return uintptr(unsafe.Pointer(unsafe.SliceData(b)))%size == 0
}
