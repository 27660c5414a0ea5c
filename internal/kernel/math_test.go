package kernel

import (
	"flag"
	"math"
	"testing"
)

var exhaustive = flag.Bool("exhaustive", false, "check the accuracy of Exp, Log, Tanh and Sigmoid for every float32 (minutes)")

// TestAccuracy measures the error against float64, in float32 ulps, and checks the documented bounds.
func TestAccuracy(t *testing.T) {
	step := uint64(16411)
	if *exhaustive {
		step = 1
	}
	tests := []struct {
		name      string
		kernel    func(dst, src []float32)
		reference func(float64) float64
		limit     float64 // ulps
	}{
		{"Exp", Exp, math.Exp, 1},
		{"Log", Log, math.Log, 1},
		{"Tanh", Tanh, math.Tanh, 3},
		{"Sigmoid", Sigmoid, func(x float64) float64 { return 1 / (1 + math.Exp(-x)) }, 3},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			src, dst := make([]float32, 0, 1024), make([]float32, 1024)
			worst, worstX := 0.0, float32(0)
			for bits := uint64(0); bits < 1<<32; {
				for src = src[:0]; len(src) < cap(src) && bits < 1<<32; bits += step {
					src = append(src, math.Float32frombits(uint32(bits)))
				}
				tt.kernel(dst[:len(src)], src)
				for i, x := range src {
					want := tt.reference(float64(x))
					if dst[i] == float32(want) {
						continue // rounded correctly
					}
					if e := ulps(dst[i], want); e > worst {
						worst, worstX = e, x
					}
				}
			}
			t.Logf("largest error %.3f ulp at %g", worst, worstX)
			if worst > tt.limit {
				t.Errorf("error of %.3f ulp at %g (%#08x), want at most %g", worst, worstX, math.Float32bits(worstX), tt.limit)
			}
		})
	}
}

// ulps returns the distance between got and want in float32 ulps at want.
func ulps(got float32, want float64) float64 {
	switch {
	case math.IsNaN(want) && got != got:
		return 0
	case got != got, math.IsInf(float64(got), 0), math.IsInf(want, 0):
		return math.Inf(1)
	}
	return math.Abs(float64(got)-want) / ulpSize(want)
}

func ulpSize(x float64) float64 {
	_, exponent := math.Frexp(x)
	return math.Ldexp(1, max(exponent-24, -149))
}

func TestMathEdgeCases(t *testing.T) {
	inf, nan := float32(math.Inf(1)), float32(math.NaN())
	const denormal = math.SmallestNonzeroFloat32
	tests := []struct {
		name    string
		kernel  func(dst, src []float32)
		x, want float32
	}{
		{"Exp", Exp, 0, 1},
		{"Exp", Exp, inf, inf},
		{"Exp", Exp, -inf, 0},
		{"Exp", Exp, nan, nan},
		{"Exp", Exp, 88.72284, inf},
		{"Exp", Exp, -103.97208, denormal},
		{"Exp", Exp, -103.97209, 0},
		{"Log", Log, 1, 0},
		{"Log", Log, 0, -inf},
		{"Log", Log, float32(math.Copysign(0, -1)), -inf},
		{"Log", Log, -denormal, nan},
		{"Log", Log, -inf, nan},
		{"Log", Log, inf, inf},
		{"Log", Log, nan, nan},
		{"Tanh", Tanh, 0, 0},
		{"Tanh", Tanh, float32(math.Copysign(0, -1)), float32(math.Copysign(0, -1))},
		{"Tanh", Tanh, denormal, denormal},
		{"Tanh", Tanh, inf, 1},
		{"Tanh", Tanh, -inf, -1},
		{"Tanh", Tanh, nan, nan},
		{"Sigmoid", Sigmoid, 0, 0.5},
		{"Sigmoid", Sigmoid, inf, 1},
		{"Sigmoid", Sigmoid, -inf, 0},
		{"Sigmoid", Sigmoid, nan, nan},
	}
	for _, tt := range tests {
		got := []float32{0}
		tt.kernel(got, []float32{tt.x})
		if !sameValue(got[0], tt.want) {
			t.Errorf("%s(%v) = %v, want %v", tt.name, tt.x, got[0], tt.want)
		}
	}
}

// sameValue compares bit patterns, but treats all NaNs as equal.
func sameValue(x, y float32) bool {
	return math.Float32bits(x) == math.Float32bits(y) || (x != x && y != y)
}
