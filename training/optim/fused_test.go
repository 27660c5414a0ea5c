package optim

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel"
)

// TestUpdateWithSumMatchesSeparateCalls also checks that a declined update changes nothing.
func TestUpdateWithSumMatchesSeparateCalls(t *testing.T) {
	initial := kernel.ISA()
	t.Cleanup(func() { _ = kernel.SetISA(initial) }) // It was in use, so it is supported.
	specs := []Spec{
		{Name: "momentum", Rate: 0.1},
		{Name: "momentum", Rate: 0.3, Momentum: 0.5, Schedule: Schedule{Name: "cosine", Steps: 10}},
		{Name: "momentum", Rate: 0.1, WeightDecay: 0.1},
		{Name: "momentum", Rate: 0.1, L1: 0.1},
		{Name: "momentum", Rate: 0.1, L2: 0.1},
		{Name: "sgd", Rate: 0.1},
		{Name: "adagrad", Rate: 0.1},
	}
	for _, isa := range []string{"portable", "avx2", "avx512", "neon"} {
		if kernel.SetISA(isa) != nil {
			continue
		}
		for i, spec := range specs {
			for _, n := range []int{0, 1, 31, 32, 33, 96, 1000, 4096} {
				for seed := range uint64(6) {
					isFused := checkUpdateWithSum(t, spec, n, seed)
					if want := i < 2 && n > 0 && n%32 == 0 && (isa == "avx2" || isa == "avx512"); isFused != want {
						t.Fatalf("%s, %+v, n=%d: ok is %t, want %t", isa, spec, n, isFused, want)
					}
				}
			}
		}
	}
}

// checkUpdateWithSum compares one update of n values. The seed also selects the kind of values and whether b is nil.
func checkUpdateWithSum(t *testing.T, spec Spec, n int, seed uint64) (isFused bool) {
	t.Helper()
	const scale = 1.0 / 96
	rng := rand.New(rand.NewPCG(seed, uint64(n)))
	special := []float64{0, math.Copysign(0, -1), 0x1p-149, -0x1p-149, 0x1p-126, math.MaxFloat32, math.Inf(1), math.Inf(-1), math.NaN()}
	draw := func() []float32 {
		x := make([]float32, n)
		for i := range x {
			switch seed / 2 {
			case 0:
				x[i] = float32(rng.NormFloat64())
			case 1: // The squares underflow.
				x[i] = float32(rng.NormFloat64() * 0x1p-72)
			default:
				x[i] = float32(special[rng.IntN(len(special))])
			}
		}
		return x
	}
	o, err := New(spec)
	if err != nil {
		t.Fatal(err)
	}
	step := o.Step(0, 3)
	values, state, a, b := draw(), draw(), draw(), draw()
	if seed%2 == 0 {
		b = nil
	}
	wantValues, wantState, wantA, wantB := slices.Clone(values), slices.Clone(state), slices.Clone(a), slices.Clone(b)
	squares, isFused := step.UpdateWithSum(values, [][]float32{state}, a, b, scale)
	var wantSquares float32
	if isFused {
		sum := slices.Clone(wantA)
		if b != nil {
			kernel.AddTwo(sum, wantA, wantB)
		}
		wantSquares = kernel.Dot(sum, sum)
		kernel.Scale(scale, sum)
		step.Update(wantValues, [][]float32{wantState}, sum)
	}
	got := slices.Concat([]float32{squares}, values, state, a, b)
	for i, want := range slices.Concat([]float32{wantSquares}, wantValues, wantState, wantA, wantB) {
		bothNaN := math.IsNaN(float64(got[i])) && math.IsNaN(float64(want))
		if math.Float32bits(got[i]) != math.Float32bits(want) && !bothNaN {
			t.Fatalf("%s, %+v, n=%d, seed %d: element %d of squares, values, state, a, b is %x, want %x",
				kernel.ISA(), spec, n, seed, i, got[i], want)
		}
	}
	return isFused
}
