package kernel

import (
	"math"
	"testing"
)

// halfValue decodes a positive float16 from the format's definition. Infinity decodes as 65536.
func halfValue(h uint16) float64 {
	exponent, fraction := int(h>>10), float64(h&1023)
	if exponent == 0 {
		return math.Ldexp(fraction, -24)
	}
	return math.Ldexp(1024+fraction, exponent-25)
}

// TestFloat16 checks every float16 value and the rounding boundaries between neighboring values.
func TestFloat16(t *testing.T) {
	var src []float32
	var want []uint16
	add := func(x float32, h uint16) {
		src = append(src, x, -x)
		want = append(want, h, h|1<<15)
	}
	for h := range uint16(halfInfinity) {
		halfway := float32((halfValue(h) + halfValue(h+1)) / 2)
		add(float32(halfValue(h)), h)
		add(math.Nextafter32(halfway, 0), h)
		add(halfway, h+h&1)
		add(math.Nextafter32(halfway, math.MaxFloat32), h+1)
	}
	add(math.MaxFloat32, halfInfinity)
	add(float32(math.Inf(1)), halfInfinity)
	add(math.SmallestNonzeroFloat32, 0)

	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		got, decoded := make([]uint16, len(src)), make([]float32, len(src))
		ToFloat16(got, src)
		FromFloat16(decoded, got)
		for i, h := range got {
			if h != want[i] {
				t.Fatalf("%s: ToFloat16(%x) = %#04x, want %#04x", isa, src[i], h, want[i])
			}
			value := halfValue(h &^ (1 << 15))
			if h&^(1<<15) == halfInfinity {
				value = math.Inf(1)
			}
			if h>>15 != 0 {
				value = -value
			}
			if !sameValue(decoded[i], float32(value)) {
				t.Fatalf("%s: FromFloat16(%#04x) = %v, want %v", isa, h, decoded[i], value)
			}
		}
	}
}

func TestBFloat16(t *testing.T) {
	inf := float32(math.Inf(1))
	tests := []struct{ x, want float32 }{
		{0, 0},
		{1, 1},
		{-0x1.01p0, -1},          // halfway, to even
		{0x1.03p0, 0x1.04p0},     // halfway, to even
		{0x1.010002p0, 0x1.02p0}, // above halfway
		{math.MaxFloat32, inf},
		{-inf, -inf},
		{0x1p-133, 0x1p-133},
		{math.SmallestNonzeroFloat32, 0},
		{math.Float32frombits(0x7f800001), float32(math.NaN())}, // its only payload bit is truncated
	}
	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		for _, tt := range tests {
			half, decoded := make([]uint16, 9), make([]float32, 9) // one full vector and a tail
			src := make([]float32, 9)
			for i := range src {
				src[i] = tt.x
			}
			ToBFloat16(half, src)
			FromBFloat16(decoded, half)
			for i, got := range decoded {
				if !sameValue(got, tt.want) {
					t.Errorf("%s: round trip of %x at index %d = %x, want %x", isa, tt.x, i, got, tt.want)
				}
			}
		}
	}
}

func TestFloat16NaN(t *testing.T) {
	for _, isa := range append(vectorISAs(), "portable") {
		useISA(t, isa)
		src, half := make([]float32, 9), make([]uint16, 9)
		for i := range src {
			src[i] = math.Float32frombits(0x7f800001)
		}
		ToFloat16(half, src)
		FromFloat16(src, half)
		for i, x := range src {
			if x == x {
				t.Errorf("%s: round trip of NaN at index %d = %v", isa, i, x)
			}
		}
	}
}
