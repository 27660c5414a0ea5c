package kernel

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestInt8ISAsAgree(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for n := range 70 {
		src, noise := fill(rng, n, normalFloat), fill(rng, n, func(rng *rand.Rand) float32 { return 2*rng.Float32() - 1 })
		useISA(t, "portable")
		magnitude := Magnitude(src)
		steps, decoded := make([]uint8, n), make([]float32, n)
		ToInt8(steps, src, noise, magnitude/127)
		FromInt8(decoded, steps, magnitude/127)
		for i, x := range decoded {
			if diff := x - src[i]; diff > magnitude/126 || diff < -magnitude/126 {
				t.Fatalf("round trip of %v = %v, with maximum magnitude %v", src[i], x, magnitude)
			}
		}
		for _, isa := range vectorISAs() {
			useISA(t, isa)
			gotSteps, gotBack := make([]uint8, n), make([]float32, n)
			ToInt8(gotSteps, src, noise, magnitude/127)
			FromInt8(gotBack, steps, magnitude/127)
			if Magnitude(src) != magnitude || !slices.Equal(gotSteps, steps) || firstDifference(gotBack, decoded) >= 0 {
				t.Fatalf("%s, n=%d: results differ from the portable code", isa, n)
			}
		}
	}
}
