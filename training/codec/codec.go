// Package codec compresses gradients for transfer to the parameter servers. All that a codec gives follows from the
// values and from draws that depend on seed, training step, replica and place alone: a gradient that is encoded again,
// by whatever process, has the same bits. So a training with a codec is as repeatable as one without, as long as every
// replica's gradient is encoded before anything is added to it (rule C5 in training/DESIGN.md).
//
// The package is pure. Start with Codec and Encoded.
package codec

import (
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/sparse"
)

// Codec is a way to write float32 values.
type Codec uint8

// The codecs. Values without a number in a codec are rounded to one beside them.
const (
	None     Codec = iota // as they are
	Float16               // 2 bytes: 11 significant bits up to 65504; what is larger becomes infinite
	BFloat16              // 2 bytes: 8 significant bits with the range of float32
	Int8                  // 1 byte: 255 even steps up to the largest magnitude of 256 values; rounded up or down by chance, so that the mean is right
	TopK                  // 8 bytes for one value in 100: the largest ones, see Thinner
)

var names = [...]string{None: "none", Float16: "fp16", BFloat16: "bf16", Int8: "int8", TopK: "topk"}

func (c Codec) String() string { return names[c] }

// Parse returns the codec of a name; an empty one means None.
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

// Bytes is the size of n encoded values.
func (c Codec) Bytes(n int) int {
	switch c {
	case Float16, BFloat16:
		return 2 * n
	case Int8:
		return n + 4*blocks(n)
	case TopK:
		return 8 * kept(n)
	}
	return 4 * n
}

// ForRows returns the codec for the rows of sparse tables, which are few already.
func (c Codec) ForRows() Codec {
	if c == TopK {
		return None
	}
	return c
}

func blocks(n int) int { return (n + blockValues - 1) / blockValues }

// Encoded are values in a codec other than None. On the wire the fields follow one another, little-endian; a codec leaves
// some of them empty. The memory is used again.
type Encoded struct {
	Halves []uint16
	Scales []float32 // one for each block, or the values of TopK
	Steps  []uint8   // of a block's scale, plus 128
	Places []uint32  // of the values of TopK

	noise []float32
}

// Resize makes room for n values.
func (e *Encoded) Resize(c Codec, n int) {
	e.Halves, e.Scales, e.Steps, e.Places = e.Halves[:0], e.Scales[:0], e.Steps[:0], e.Places[:0]
	switch c {
	case Float16, BFloat16:
		e.Halves = sparse.Resize(e.Halves, n)
	case Int8:
		e.Scales, e.Steps = sparse.Resize(e.Scales, blocks(n)), sparse.Resize(e.Steps, n)
	case TopK:
		e.Scales, e.Places = sparse.Resize(e.Scales, kept(n)), sparse.Resize(e.Places, kept(n))
	}
}

// Encode sets e to values. Chance is that of a key; value i has its draw number first+i.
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
			e.Scales[i] = quantise(e.Steps[from:to], values[from:to], e.noise[from:to])
		}
	case TopK:
		e.pick(values)
	}
}

// Decode writes the values to dst. Any bytes give some values.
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
		e.put(dst)
	}
}

// quantise writes values as multiples of a scale, which it returns, see kernel.ToInt8. A block with NaN or infinity in it gets the scale
// NaN.
func quantise(steps []uint8, values, draws []float32) (scale float32) {
	if kernel.Finite(values) {
		scale = kernel.Magnitude(values) / 127
	} else {
		scale = float32(math.NaN())
	}
	if !(scale > 0) { // all values are 0, or nothing is known of them
		for i := range steps {
			steps[i] = 128
		}
		return scale
	}
	kernel.ToInt8(steps, values, draws, scale)
	return scale
}
