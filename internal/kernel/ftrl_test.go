package kernel

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestFTRLKeepsParametersAtZero checks that a parameter stays exactly 0 while its summed gradient does not exceed l1,
// and that a parameter without gradients keeps its initial value.
func TestFTRLKeepsParametersAtZero(t *testing.T) {
	w, z, n := []float32{0, 0, 0.25}, make([]float32, 3), make([]float32, 3)
	for range 3 {
		FTRL(w, z, n, []float32{0.3, -0.4, 0}, 0.1, 1, 1, 0)
	}
	if w[0] != 0 || !(w[1] > 0) || w[2] != 0.25 {
		t.Errorf("w = %v, want 0, more than 0 and 0.25", w)
	}
}

// The tolerance covers 200 steps of float32 rounding.
func TestIncrementalFTRLEqualsFTRLAtConstantSettings(t *testing.T) {
	const size = 37
	rng := rand.New(rand.NewPCG(1, 2))
	want, wantZ, wantN := fill(rng, size, normalFloat), make([]float32, size), make([]float32, size)
	w, z, n := slices.Clone(want), make([]float32, size), make([]float32, size)
	for step := range 200 {
		g := fill(rng, size, normalFloat)
		FTRL(want, wantZ, wantN, g, 0.1, 1, 3, 0.5)
		IncrementalFTRL(w, z, n, g, 0.1, 1, 3, 0.5)
		for i := range w {
			if !(math.Abs(float64(w[i]-want[i])) < 1e-5) {
				t.Fatalf("step %d: w[%d] = %g, want %g", step, i, w[i], want[i])
			}
		}
	}
}

func TestIncrementalFTRLKeepsParametersWhenSettingsChange(t *testing.T) {
	learned, z, n := make([]float32, 3), make([]float32, 3), make([]float32, 3)
	FTRL(learned, z, n, []float32{3, -4, 0.5}, 0.2, 1, 1, 0)
	for name, s := range map[string]struct{ rate, beta, l1, l2 float32 }{
		"half the rate": {0.1, 1, 1, 0},
		"rate 0":        {0, 1, 1, 0},
		"beta":          {0.2, 9, 1, 0},
		"lower l1":      {0.2, 1, 0.1, 0},
		"higher l1":     {0.2, 1, 5, 0},
		"l2":            {0.2, 1, 1, 7},
	} {
		w := slices.Clone(learned)
		IncrementalFTRL(w, slices.Clone(z), slices.Clone(n), make([]float32, 3), s.rate, s.beta, s.l1, s.l2)
		if !slices.Equal(w, learned) {
			t.Errorf("%s: a step without a gradient changes w from %v to %v", name, learned, w)
		}
	}
}
