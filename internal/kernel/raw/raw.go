//go:build 386 || amd64 || arm || arm64 || loong64 || mips64le || mipsle || ppc64le || riscv64 || wasm

// Package raw reinterprets numbers as bytes, and bytes as numbers, without copying. It also copies large slices
// without blocking the Go scheduler.
//
// The build constraint lists the little-endian architectures, where the memory layout of a numeric slice equals its
// wire format. On any other architecture the build fails instead of producing wrong results.
package raw

import "unsafe"

// Bytes returns the memory of values as bytes.
func Bytes[T float32 | float64 | int32 | int64 | uint16 | uint32 | uint64](values []T) []byte {
	var value T
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(values))), int(unsafe.Sizeof(value))*len(values))
}

// Floats reinterprets b as float32 values, and returns nil if b is nil. b must be aligned; see AreAligned.
func Floats(b []byte) []float32 {
	return unsafe.Slice((*float32)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/4)
}

// AreAligned reports whether b starts at an address that is a multiple of size.
func AreAligned(b []byte, size uintptr) bool {
	return uintptr(unsafe.Pointer(unsafe.SliceData(b)))%size == 0
}

// Halves reinterprets b as 16-bit values.
func Halves(b []byte) []uint16 {
	return unsafe.Slice((*uint16)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/2)
}

// Words reinterprets b as 32-bit values. It omits up to three bytes at the end.
func Words(b []byte) []uint32 {
	return unsafe.Slice((*uint32)(unsafe.Pointer(unsafe.SliceData(b))), len(b)/4)
}
