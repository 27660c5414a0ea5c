package kernel

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestInt8ClassesAgree(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for n := range 70 {
		src, draws := fill(rng, n, normalFloat), fill(rng, n, func(rng *rand.Rand) float32 { return 2*rng.Float32() - 1 })
		useClass(t, "portable")
		magnitude := Magnitude(src)
		steps, back := make([]uint8, n), make([]float32, n)
		ToInt8(steps, src, draws, magnitude/127)
		FromInt8(back, steps, magnitude/127)
		for i, x := range back {
			if distance := x - src[i]; distance > magnitude/126 || distance < -magnitude/126 {
				t.Fatalf("round trip of %v = %v, with maximum magnitude %v", src[i], x, magnitude)
			}
		}
		for _, class := range vectorClasses() {
			useClass(t, class)
			gotSteps, gotBack := make([]uint8, n), make([]float32, n)
			ToInt8(gotSteps, src, draws, magnitude/127)
			FromInt8(gotBack, steps, magnitude/127)
			if Magnitude(src) != magnitude || !slices.Equal(gotSteps, steps) || firstDifference(gotBack, back) >= 0 {
				t.Fatalf("%s, n=%d: results differ from the portable code", class, n)
			}
		}
	}
}
