package shard

import (
	"math"
	"unsafe"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// precision is the storage format of a row's values. Values are rounded when they are written, so gradients, digests
// and checkpoints all see the rounded values (S7).
type precision uint8

const (
	fp32 precision = iota
	fp16           // 5 exponent bits, 10 fraction bits
	bf16           // 8 exponent bits, 7 fraction bits: the upper half of a float32
)

var precisions = map[string]precision{"": fp32, "fp32": fp32, "fp16": fp16, "bf16": bf16}

// floats returns the storage size of a number of values, in float32 units.
func (p precision) floats(values int) int {
	if p == fp32 {
		return values
	}
	return (values + 1) / 2
}

func halves(memory []float32, n int) []uint16 {
	return unsafe.Slice((*uint16)(unsafe.Pointer(unsafe.SliceData(memory))), n)
}

// load decodes values from memory.
func (p precision) load(dst, memory []float32) {
	switch p {
	case fp32:
		copy(dst, memory)
	case fp16:
		kernel.FromFloat16(dst, halves(memory, len(dst)))
	case bf16:
		kernel.FromBFloat16(dst, halves(memory, len(dst)))
	}
}

// store encodes values into memory, rounding to nearest.
func (p precision) store(memory, src []float32) {
	switch p {
	case fp32:
		copy(memory, src)
	case fp16:
		kernel.ToFloat16(halves(memory, len(src)), src)
	case bf16:
		kernel.ToBFloat16(halves(memory, len(src)), src)
	}
}

// maxFloat16 is the largest finite fp16 value.
const maxFloat16 = 65504

// round applies stochastic rounding to the precision. Rounding to nearest would lose the small updates late in
// training. noise comes from random.Uniform. Below 2^-14, fp16 is subnormal and has fewer bits than round keeps; store
// rounds off the rest.
func (p precision) round(values, noise []float32) {
	dropped := uint32(1)<<16 - 1
	if p == fp16 {
		dropped = 1<<13 - 1
	}
	for i, v := range values {
		if p == fp16 {
			v = max(-maxFloat16, min(v, maxFloat16))
		}
		offset := uint32(int32(noise[i]*0x1p23)) & dropped
		values[i] = math.Float32frombits((math.Float32bits(v) + offset) &^ dropped)
	}
}

// roundingKey returns the key of the random stream for rounding one row.
func roundingKey(seed, key uint64) random.Key {
	return random.Key{Seed: seed, Purpose: random.RoundRow, Stream: key}
}
