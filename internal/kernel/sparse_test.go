package kernel

import (
	"math"
	"math/rand/v2"
	"testing"
)

// withZeros returns a source of values, of which the given percentage is nonzero. Zeros have either sign.
func withZeros(percent int) func(*rand.Rand) float32 {
	return func(rng *rand.Rand) float32 {
		x := normalFloat(rng)
		if rng.IntN(100) >= percent {
			return x * 0
		}
		return x
	}
}

// TestProductWithZeros compares Product, which may skip the zeros of A, with Gemm on a zeroed C, which never does.
func TestProductWithZeros(t *testing.T) {
	scatter := func(rng *rand.Rand, x []float32) {
		for _, special := range []float64{math.Inf(1), math.Inf(-1), math.NaN()} {
			x[rng.IntN(len(x))] = float32(special)
		}
	}
	for name, change := range map[string]func(*rand.Rand, gemmCase){
		"finite values":   func(*rand.Rand, gemmCase) {},
		"A is zero":       func(_ *rand.Rand, g gemmCase) { clear(g.a) },
		"A is not finite": func(rng *rand.Rand, g gemmCase) { scatter(rng, g.a) },
		"B is not finite": func(rng *rand.Rand, g gemmCase) { scatter(rng, g.b) },
		"sums overflow":   func(_ *rand.Rand, g gemmCase) { Scale(0x1p125, g.b) },
		"terms underflow": func(_ *rand.Rand, g gemmCase) { Scale(0x1p-90, g.a); Scale(0x1p-90, g.b) },
		"one stored row of B underflows": func(rng *rand.Rand, g gemmCase) {
			Scale(0x1p-90, g.a)
			Scale(0x1p-90, g.b[rng.IntN(len(g.b)/g.ldb)*g.ldb:][:g.ldb])
		},
	} {
		t.Run(name, func(t *testing.T) {
			if bestISA() == portable {
				t.Skip("the portable product never skips")
			}
			useISA(t, isaNames[bestISA()])
			for i, size := range [][3]int{{64, 128, 64}, {65, 129, 65}, {127, 256, 127}, {129, 300, 130}, {259, 128, 199}} {
				for variant := range 4 {
					seed := uint64(4*i + variant)
					rng := rand.New(rand.NewPCG(seed, 5))
					g := newGemmCase(rng, size[0], size[1], size[2], variant&1 != 0, variant&2 != 0, normalFloat)
					g.a = fill(rng, len(g.a), withZeros(5+rng.IntN(45)))
					change(rng, g)
					g.overwrite = true
					got := g.run()
					for row := range g.m {
						clear(g.c[row*g.ldc:][:g.n])
					}
					g.overwrite = false
					want := g.run()
					if at := firstDifference(got, want); at >= 0 {
						t.Fatalf("seed %d, size %v: C[%d,%d] = %x, want %x", seed, size, at/g.ldc, at%g.ldc, got[at], want[at])
					}
				}
			}
		})
	}
}
