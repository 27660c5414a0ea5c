package kernel

import (
	"math"
	"math/big"
	"math/rand/v2"
	"testing"
)

// exactFMA is the reference: a·b + c without rounding, then rounded once by math/big.
func exactFMA(a, b, c float32) float32 {
	x := new(big.Float).SetPrec(700).SetFloat64(float64(a))
	x.Mul(x, new(big.Float).SetFloat64(float64(b)))
	x.Add(x, new(big.Float).SetFloat64(float64(c)))
	result, _ := x.Float32()
	return result
}

func TestFMARoundsOnce(t *testing.T) {
	check := func(a, b, c float32) {
		t.Helper()
		got, want := fma32(a, b, c), exactFMA(a, b, c)
		if got != want {
			t.Fatalf("fma32(%x, %x, %x) = %x, want %x", a, b, c, got, want)
		}
	}
	// c + 2^-24 is halfway between two float32 values, and a·b differs slightly from 2^-24.
	check(0x1.000002p0, 0x1.000002p-24, 1)
	check(0x1.fffffep-1, 0x1.000002p-24, 1)
	check(0x1.000002p0, -0x1p-25, 0x1p0)
	// The same case with a denormal result.
	check(0x1p-75, 0x1.000002p-75, 0x1p-149)
	check(0x1.8p-75, 0x1.000002p-75, 0x1p-126)

	rng := rand.New(rand.NewPCG(1, 2))
	doubleRounded := 0
	for range 100_000 {
		// Few significant bits and similar exponents make halfway cases frequent.
		a, b := sparseFloat(rng, -80, 3), sparseFloat(rng, -70, 3)
		c := sparseFloat(rng, -150, 60)
		if rng.IntN(2) == 0 {
			c = a * b * float32(math.Ldexp(1+float64(rng.IntN(8)), rng.IntN(30)))
		}
		check(a, b, c)
		if float32(float64(a)*float64(b)+float64(c)) != fma32(a, b, c) {
			doubleRounded++
		}
	}
	if doubleRounded == 0 {
		t.Error("no input exposed double rounding, so the test is vacuous")
	}
}

// sparseFloat returns a number with few significant bits and a binary exponent between low and high.
func sparseFloat(rng *rand.Rand, low, high int) float32 {
	fraction := uint32(rng.IntN(4))
	for range 2 {
		fraction |= 1 << rng.IntN(24)
	}
	x := math.Ldexp(float64(fraction), low+rng.IntN(high-low+1)-12)
	if rng.IntN(2) == 0 {
		x = -x
	}
	return float32(x)
}

func TestFMASpecialValues(t *testing.T) {
	inf, nan := float32(math.Inf(1)), float32(math.NaN())
	tests := []struct{ a, b, c, want float32 }{
		{inf, 2, 1, inf},
		{inf, -2, 1, -inf},
		{1, 1, inf, inf},
		{math.MaxFloat32, 2, 0, inf},
		{math.MaxFloat32, 2, -math.MaxFloat32, math.MaxFloat32},
		{inf, 0, 1, nan},
		{inf, 1, -inf, nan},
		{nan, 1, 1, nan},
	}
	for _, tt := range tests {
		got := fma32(tt.a, tt.b, tt.c)
		if got != tt.want && !(got != got && tt.want != tt.want) {
			t.Errorf("fma32(%v, %v, %v) = %v, want %v", tt.a, tt.b, tt.c, got, tt.want)
		}
	}
	if got := fma32(-0x1p-100, 0x1p-100, 0); !math.Signbit(float64(got)) || got != 0 {
		t.Errorf("underflowing negative product = %v, want -0", got)
	}
}
