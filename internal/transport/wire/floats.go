package wire

import "github.com/weir-ml/weir/internal/kernel/raw"

// Bytes reinterprets values as bytes, without copying.
func Bytes[T float32 | int64 | uint16 | uint32 | uint64](values []T) []byte { return raw.Bytes(values) }

// Floats reinterprets b as float32 values, without copying. b must be 4-byte aligned. Floats returns nil for nil.
func Floats(b []byte) []float32 { return raw.Floats(b) }
