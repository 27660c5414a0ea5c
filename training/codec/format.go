package codec

import (
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
)

// Precision is the value of the setting transfer_precision. Unlike a Codec it rounds to nearest, so a rounded vector can be
// encoded without further loss, wherever it is (C11).
type Precision uint8

// The precisions.
const (
	Bits32 Precision = iota
	Bits16           // bfloat16
	Bits8            // see kernel.ToGroups
)

// ParsePrecision returns the precision with the given name. An empty name means Bits32.
func ParsePrecision(name string) (Precision, error) {
	if i := slices.Index([]string{Bits32: "fp32", Bits16: "bf16", Bits8: "int8"}, name); i >= 0 || name == "" {
		return Precision(max(i, 0)), nil
	}
	return Bits32, fmt.Errorf("unknown transfer precision %q (available: fp32, bf16, int8)", name)
}

// Of returns the format of a partition that starts with this many trained values.
func (p Precision) Of(trained int) Format {
	if p == Bits32 || trained <= 0 {
		return Format{}
	}
	return Format{p, trained}
}

// Format describes how the vectors of a partition are rounded. Running averages and a script's state follow the trained
// values, and stay exact. The zero value rounds nothing.
//
// Each method takes the values of a range and the argument first, which is the range's offset in the partition. Within
// the trained values, a range must start and end at a multiple of kernel.GroupValues.
type Format struct {
	precision Precision
	trained   int
}

// Rounds reports whether any value is rounded.
func (f Format) Rounds() bool { return f.trained > 0 }

// numRounded returns how many of n values are rounded.
func (f Format) numRounded(first, n int) int { return min(max(f.trained-first, 0), n) }

// Bytes returns the encoded size of the values [first, end).
func (f Format) Bytes(first, end int) int {
	rounded := f.numRounded(first, end-first)
	exact := 4 * (end - first - rounded)
	if f.precision == Bits8 {
		return kernel.GroupedBytes(rounded) + exact
	}
	return 2*rounded + exact
}

// Encode rounds values into dst, which has the size from Bytes.
func (f Format) Encode(dst []byte, values []float32, first int) {
	n := f.numRounded(first, len(values))
	size := f.Bytes(first, first+n)
	if f.precision == Bits8 {
		kernel.ToGroups(dst[:size], values[:n])
	} else {
		kernel.ToBFloat16(raw.Halves(dst[:size]), values[:n])
	}
	copy(dst[size:], raw.Bytes(values[n:]))
}

// Decode reverses Encode. It accepts any content.
func (f Format) Decode(values []float32, src []byte, first int) {
	n := f.numRounded(first, len(values))
	size := f.Bytes(first, first+n)
	if f.precision == Bits8 {
		kernel.FromGroups(values[:n], src[:size])
	} else {
		kernel.FromBFloat16(values[:n], raw.Halves(src[:size]))
	}
	copy(raw.Bytes(values[n:]), src[size:])
}

// chunkValues is how many values are rounded on the stack at a time.
const chunkValues = 512

// round sets dst to at most chunkValues rounded values.
func (f Format) round(dst, values []float32, first int) {
	var buffer [chunkValues]float32
	encoded := raw.Bytes(buffer[:])[:f.Bytes(first, first+len(values))]
	f.Encode(encoded, values, first)
	f.Decode(dst, encoded, first)
}

// Round rounds values in place.
func (f Format) Round(values []float32, first int) {
	for chunk := range slices.Chunk(values[:f.numRounded(first, len(values))], chunkValues) {
		f.round(chunk, chunk, first)
		first += len(chunk)
	}
}

// Add sets sum to the rounded sum plus the rounded x. The result is rounded by the code that adds, encodes or applies it next, so
// it does not matter whether either operand has crossed the network.
func (f Format) Add(sum, x []float32, first int) {
	n := f.numRounded(first, len(sum))
	for from := 0; from < n; from += chunkValues {
		var rounded [chunkValues]float32
		to := min(from+chunkValues, n)
		f.round(sum[from:to], sum[from:to], first+from)
		f.round(rounded[:to-from], x[from:to], first+from)
		kernel.Add(sum[from:to], rounded[:to-from])
	}
	kernel.Add(sum[n:], x[n:])
}

// Advance sets next to the version after previous. The two slices may share memory. change encodes the trained values as
// differences, and the other values directly.
func (f Format) Advance(next, previous []float32, change []byte, first int) {
	n := f.numRounded(first, len(next))
	for from := 0; from < n; from += chunkValues {
		var buffer [chunkValues]float32
		to := min(from+chunkValues, n)
		difference, size := buffer[:to-from], f.Bytes(first+from, first+to)
		f.Decode(difference, change[:size], first+from)
		kernel.Add(difference, previous[from:to])
		copy(next[from:to], difference)
		change = change[size:]
	}
	copy(raw.Bytes(next[n:]), change)
}
