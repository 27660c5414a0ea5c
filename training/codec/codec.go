// Package codec compresses gradients for transfer to the parameter servers. Encoding is deterministic: it depends only
// on the values and on random numbers derived from the seed, training step, replica and position. A codec therefore
// keeps training reproducible, provided that each replica's gradient is encoded before any addition (rule C5 in
// training/DESIGN.md).
//
// The package is pure. Start with Codec and Encoded, or with Format for transfer_precision.
package codec

import (
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model/sparse"
)

// Codec is an encoding of float32 values.
type Codec uint8

// The codecs. A value that a codec cannot represent is rounded to an adjacent one.
const (
	None     Codec = iota // uncompressed
	Float16               // 2 bytes: 11 significant bits; values above 65504 become infinite
	BFloat16              // 2 bytes: 8 significant bits with the range of float32
	Int8                  // 1 byte: 255 levels, scaled per block of 256 values, with unbiased stochastic rounding
	TopK                  // 8 bytes each for the largest 1% of the values, see Sparsifier
)

var names = [...]string{None: "none", Float16: "fp16", BFloat16: "bf16", Int8: "int8", TopK: "topk"}

func (c Codec) String() string { return names[c] }

// Parse returns the codec with the given name. An empty name means None.
func Parse(name string) (Codec, error) {
	for c, known := range names {
		if name == known {
			return Codec(c), nil
		}
	}
	if name == "" {
		return None, nil
	}
	return None, fmt.Errorf("unknown codec %q (available: none, fp16, bf16, int8, topk)", name)
}

// blockValues is the number of values that share a scale in Int8.
const blockValues = 256

// Bytes returns the encoded size of n values.
func (c Codec) Bytes(n int) int {
	switch c {
	case Float16, BFloat16:
		return 2 * n
	case Int8:
		return n + 4*numBlocks(n)
	case TopK:
		return 8 * topKCount(n)
	}
	return 4 * n
}

// ForRows returns the codec for embedding rows. They are already sparse, so TopK does not apply.
func (c Codec) ForRows() Codec {
	if c == TopK {
		return None
	}
	return c
}

func numBlocks(n int) int { return (n + blockValues - 1) / blockValues }

// Encoded holds values in a codec other than None. On the wire the fields are concatenated, little-endian; each codec
// leaves some of them empty. The buffers are reused between calls.
type Encoded struct {
	Halves  []uint16
	Scales  []float32 // one per Int8 block, or the values of TopK
	Steps   []uint8   // multiples of the block's scale, plus 128
	Indices []uint32  // positions of the values of TopK

	noise []float32
}

// Resize sizes the buffers for n values.
func (e *Encoded) Resize(c Codec, n int) {
	e.Halves = e.Halves[:0]
	e.Scales = e.Scales[:0]
	e.Steps = e.Steps[:0]
	e.Indices = e.Indices[:0]
	switch c {
	case Float16, BFloat16:
		e.Halves = sparse.Resize(e.Halves, n)
	case Int8:
		e.Scales = sparse.Resize(e.Scales, numBlocks(n))
		e.Steps = sparse.Resize(e.Steps, n)
	case TopK:
		e.Scales = sparse.Resize(e.Scales, topKCount(n))
		e.Indices = sparse.Resize(e.Indices, topKCount(n))
	}
}

// Encode sets e to the encoding of values. Stochastic rounding of value i uses random number first+i of key.
func (e *Encoded) Encode(c Codec, values []float32, key random.Key, first uint64) {
	e.Resize(c, len(values))
	switch c {
	case Float16:
		kernel.ToFloat16(e.Halves, values)
	case BFloat16:
		kernel.ToBFloat16(e.Halves, values)
	case Int8:
		e.noise = sparse.Resize(e.noise, len(values))
		random.Uniform(e.noise, key, first)
		for i := range e.Scales {
			from, to := i*blockValues, min((i+1)*blockValues, len(values))
			e.Scales[i] = quantize(e.Steps[from:to], values[from:to], e.noise[from:to])
		}
	case TopK:
		e.gatherNonzero(values)
	}
}

// Decode writes the values to dst. It accepts arbitrary buffer contents.
func (e *Encoded) Decode(c Codec, dst []float32) {
	switch c {
	case Float16:
		kernel.FromFloat16(dst, e.Halves)
	case BFloat16:
		kernel.FromBFloat16(dst, e.Halves)
	case Int8:
		for i, scale := range e.Scales {
			from, to := i*blockValues, min((i+1)*blockValues, len(dst))
			kernel.FromInt8(dst[from:to], e.Steps[from:to], scale)
		}
	case TopK:
		e.scatter(dst)
	}
}

// quantize writes values as multiples of a scale, which it returns; see kernel.ToInt8. A block that contains NaN or
// infinity gets the scale NaN.
func quantize(steps []uint8, values, noise []float32) (scale float32) {
	if kernel.Finite(values) {
		scale = kernel.Magnitude(values) / 127
	} else {
		scale = float32(math.NaN())
	}
	if !(scale > 0) { // all values are 0, or the scale is NaN
		for i := range steps {
			steps[i] = 128
		}
		return scale
	}
	kernel.ToInt8(steps, values, noise, scale)
	return scale
}
