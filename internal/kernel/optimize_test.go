package kernel

import (
	"math"
	"math/rand/v2"
	"testing"
)

// TestOptimizersMatchReference compares several steps with the published formulas, computed in float64.
func TestOptimizersMatchReference(t *testing.T) {
	const rate, mu, beta1, beta2, epsilon = 0.1, 0.9, 0.8, 0.99, 1e-6
	tests := []struct {
		name string
		step func(w, m, v, g []float32, step int)
		want func(w, m, v, g float64, step int) (float64, float64, float64)
	}{
		{
			"SGD",
			func(w, _, _, g []float32, _ int) { SGD(w, g, rate) },
			func(w, m, v, g float64, _ int) (float64, float64, float64) { return w - rate*g, m, v },
		},
		{
			"Momentum",
			func(w, m, _, g []float32, _ int) { Momentum(w, m, g, rate, mu) },
			func(w, m, v, g float64, _ int) (float64, float64, float64) {
				m = mu*m + g
				return w - rate*m, m, v
			},
		},
		{
			"Adagrad",
			func(w, m, _, g []float32, _ int) { Adagrad(w, m, g, rate, epsilon) },
			func(w, m, v, g float64, _ int) (float64, float64, float64) {
				m += g * g
				return w - rate*g/(math.Sqrt(m)+epsilon), m, v
			},
		},
		{
			"Adam",
			func(w, m, v, g []float32, step int) { Adam(w, m, v, g, rate, beta1, beta2, epsilon, step) },
			func(w, m, v, g float64, step int) (float64, float64, float64) {
				m, v = beta1*m+(1-beta1)*g, beta2*v+(1-beta2)*g*g
				mHat, vHat := m/(1-math.Pow(beta1, float64(step))), v/(1-math.Pow(beta2, float64(step)))
				return w - rate*mHat/(math.Sqrt(vHat)+epsilon), m, v
			},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			const n, steps = 37, 20
			rng := rand.New(rand.NewPCG(5, 6))
			w, m, v := fill(rng, n, normalFloat), make([]float32, n), make([]float32, n)
			var wantW, wantM, wantV [n]float64
			for i := range w {
				wantW[i] = float64(w[i])
			}
			for step := 1; step <= steps; step++ {
				g := fill(rng, n, normalFloat)
				tt.step(w, m, v, g, step)
				for i := range w {
					wantW[i], wantM[i], wantV[i] = tt.want(wantW[i], wantM[i], wantV[i], float64(g[i]), step)
					// Each step adds a few rounding errors on values below 10.
					if math.Abs(float64(w[i])-wantW[i]) > steps*4e-6 {
						t.Fatalf("step %d: w[%d] = %v, want %v", step, i, w[i], wantW[i])
					}
				}
			}
		})
	}
}
