package wire

import "github.com/weir-ml/weir/internal/kernel/raw"

// Bytes returns the memory of values as bytes, without a copy.
func Bytes[T float32 | uint16 | uint32 | uint64](values []T) []byte { return raw.Bytes(values) }

// Floats returns bytes as the numbers that they hold, without a copy; nil for nil. They must be aligned as numbers are.
func Floats(b []byte) []float32 { return raw.Floats(b) }
