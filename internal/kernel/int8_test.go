package kernel

import (
	"math"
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

func TestGroupsRoundToNearestOnEveryISA(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	roundTrip := func(src []float32) ([]byte, []float32) {
		encoded, decoded := make([]byte, GroupedBytes(len(src))), make([]float32, len(src))
		ToGroups(encoded, src)
		FromGroups(decoded, encoded)
		return encoded, decoded
	}
	for n := range 2000 {
		size := math.Ldexp(1, rng.IntN(270)-145) // from denormal to nearly the largest
		src := fill(rng, n%100, func(rng *rand.Rand) float32 { return float32(size * float64(rng.IntN(1025)-512) / 128) })
		useISA(t, "portable")
		encoded, decoded := roundTrip(src)
		for i, x := range src {
			group := src[i/GroupValues*GroupValues : min((i/GroupValues+1)*GroupValues, len(src))]
			unit := math.Ldexp(1, max(math.Ilogb(float64(Magnitude(group))), -120)-6)
			if want := unit * min(max(math.RoundToEven(float64(x)/unit), -127), 127); float64(decoded[i]) != want {
				t.Fatalf("%v became %v, want %v; its group is %v", x, decoded[i], want, group)
			}
		}
		for _, isa := range append(vectorISAs(), "portable") {
			useISA(t, isa)
			if got, gotBack := roundTrip(src); !slices.Equal(got, encoded) || firstDifference(gotBack, decoded) >= 0 {
				t.Fatalf("%s, n=%d: results differ from the portable code", isa, n)
			}
			if _, again := roundTrip(decoded); firstDifference(again, decoded) >= 0 {
				t.Fatalf("%s: rounding %v again gives %v", isa, decoded, again)
			}
			spoiled := slices.Clone(src)
			if len(src) > 0 {
				i := rng.IntN(len(src))
				spoiled[i] = []float32{float32(math.NaN()), float32(math.Inf(1)), float32(math.Inf(-1))}[n%3]
				if _, got := roundTrip(spoiled); Finite(got[i : i+1]) {
					t.Fatalf("%s: %v became %v", isa, spoiled[i], got[i])
				}
			}
		}
	}
}
