package shard

import (
	"math"
	"unsafe"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// precision is how the values of a row lie in memory. They are rounded whenever they are written, and exact in all that is
// computed from them: a gradient, a digest and a checkpoint see the rounded ones.
type precision uint8

const (
	single precision = iota
	half             // 5 bits of exponent, 10 of fraction
	brain            // 8 and 7: the upper half of a float32
)

var precisions = map[string]precision{"": single, "fp32": single, "fp16": half, "bf16": brain}

// floats is the room that some values take, in float32.
func (p precision) floats(values int) int {
	if p == single {
		return values
	}
	return (values + 1) / 2
}

func halves(memory []float32, n int) []uint16 {
	return unsafe.Slice((*uint16)(unsafe.Pointer(unsafe.SliceData(memory))), n)
}

// load reads values from memory.
func (p precision) load(dst, memory []float32) {
	switch p {
	case single:
		copy(dst, memory)
	case half:
		kernel.FromFloat16(dst, halves(memory, len(dst)))
	case brain:
		kernel.FromBFloat16(dst, halves(memory, len(dst)))
	}
}

// store writes values to memory and rounds them to the nearest.
func (p precision) store(memory, src []float32) {
	switch p {
	case single:
		copy(memory, src)
	case half:
		kernel.ToFloat16(halves(memory, len(src)), src)
	case brain:
		kernel.ToBFloat16(halves(memory, len(src)), src)
	}
}

// largestHalf is the greatest finite number that half has.
const largestHalf = 65504

// round makes values exact in a precision. It goes up or down by chance, the more likely the nearer: the small steps at the end of
// a training would all be lost if each were rounded to the nearest. draws are of random.Uniform. Below 2^-14 half has fewer
// bits than are kept here; store does the rest.
func (p precision) round(values, draws []float32) {
	dropped := uint32(1)<<16 - 1
	if p == half {
		dropped = 1<<13 - 1
	}
	for i, v := range values {
		if p == half {
			v = max(-largestHalf, min(v, largestHalf))
		}
		chance := uint32(int32(draws[i]*0x1p23)) & dropped
		values[i] = math.Float32frombits((math.Float32bits(v) + chance) &^ dropped)
	}
}

// rounding is the key of the draws for one row at one version.
func rounding(seed, key uint64) random.Key {
	return random.Key{Seed: seed, Purpose: random.RoundRow, Stream: key}
}
