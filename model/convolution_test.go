package model

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel"
)

// TestImageShortcutsChangeNoBit compares the outputs and the gradient in each instruction set with those of the portable
// code, which copies the patches and has no shortcuts.
func TestImageShortcutsChangeNoBit(t *testing.T) {
	initial := kernel.ISA()
	t.Cleanup(func() { _ = kernel.SetISA(initial) }) // It was in use, so it is supported.
	convolve := func(size, units int) Layer { return Layer{Type: "conv2d", Size: size, Units: units} }
	pool := Layer{Type: "max_pool", Size: 2}
	for name, spec := range map[string]Spec{
		"two convolutions": {Image: []int{13, 12}, Layers: []Layer{convolve(3, 16), pool, convolve(3, 32), pool}},
		"several groups":   {Image: []int{5, 6, 3}, Layers: []Layer{convolve(2, 32), convolve(3, 64), convolve(1, 48)}},
		"odd shapes":       {Image: []int{9, 7, 2}, Layers: []Layer{convolve(2, 8), pool, convolve(3, 5)}},
		"tanh":             {Image: []int{6, 6}, Layers: []Layer{convolve(3, 16), {Type: "conv2d", Size: 3, Units: 32, Activation: "tanh"}, pool}},
	} {
		m := mustNew(t, spec, shapeOf(spec.Image).size(), 3)
		for seed := range uint64(8) {
			rng := rand.New(rand.NewPCG(seed, 11))
			params, b := randomParams(m, rng), randomBatch(rng, m, 3)
			switch seed {
			case 0:
				clear(b.Features[:len(b.Features)/2]) // Windows have several maxima.
			case 1:
				b.Features[rng.IntN(len(b.Features))] = float32(math.NaN())
			case 2:
				b.Features[rng.IntN(len(b.Features))] = float32(math.Inf(1))
			case 3:
				kernel.Scale(0x1p-60, params) // Products underflow.
			}
			compute := func() (results []float32) {
				grad := make([]float32, len(params))
				m.Backpropagate(NewWorkspace(), params, b, grad, func(outputs []float32) float64 {
					results = slices.Clone(outputs)
					copy(outputs, params) // Any finite gradient will do.
					return 0
				})
				return append(results, grad...)
			}
			var want []float32
			for _, isa := range []string{"portable", "avx2", "avx512", "neon"} {
				if kernel.SetISA(isa) != nil {
					continue
				}
				got := compute()
				if want == nil {
					want = got
				}
				checkSameBits(t, fmt.Sprintf("%s, %s, seed %d", name, isa, seed), got, want)
			}
		}
	}
}
