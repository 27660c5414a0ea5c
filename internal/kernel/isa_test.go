package kernel

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

// vectorISAs returns the SIMD instruction sets that this CPU supports. Their results must match the portable code.
func vectorISAs() []string {
	var names []string
	for _, name := range []string{"avx2", "avx512", "neon"} {
		if SetISA(name) == nil {
			names = append(names, name)
		}
	}
	return names
}

// useISA selects an instruction set for the rest of the test.
func useISA(t testing.TB, name string) {
	t.Helper()
	previous := ISA()
	if err := SetISA(name); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := SetISA(previous); err != nil {
			t.Error(err)
		}
	})
}

func TestSetClass(t *testing.T) {
	useISA(t, "portable")
	if got := ISA(); got != "portable" {
		t.Errorf("Class() = %q after choosing portable", got)
	}
	if err := SetISA("avx1024"); err == nil {
		t.Error("SetClass accepted an unknown class")
	}
}

// operations calls each function on vectors of equal length. Results are written to the vectors or returned.
var operations = []struct {
	name string
	run  func(x, y, z []float32) float32
}{
	{"Axpy", func(x, y, _ []float32) float32 { Axpy(-0.7, x, y); return 0 }},
	{"Add", func(x, y, _ []float32) float32 { Add(x, y); return 0 }},
	{"Copy", func(x, y, _ []float32) float32 { Copy(x, y); return 0 }},
	{"AddTwo", func(x, y, z []float32) float32 { AddTwo(x, y, z); return 0 }},
	{"AddFour", func(x, y, z []float32) float32 { AddFour(x, x, y, z, y); return 0 }},
	{"Scale", func(x, _, _ []float32) float32 { Scale(1.3, x); return 0 }},
	{"Dot", func(x, y, _ []float32) float32 { return Dot(x, y) }},
	{"Sum", func(x, _, _ []float32) float32 { return Sum(x) }},
	{"Finite", func(x, _, _ []float32) float32 {
		if Finite(x) {
			return 1
		}
		return 0
	}},
	{"Exp", func(x, y, _ []float32) float32 { Exp(x, y); return 0 }},
	{"Log", func(x, y, _ []float32) float32 { Log(x, y); return 0 }},
	{"Tanh", func(x, y, _ []float32) float32 { Tanh(x, y); return 0 }},
	{"Sigmoid", func(x, y, _ []float32) float32 { Sigmoid(x, y); return 0 }},
	{"Erf", func(x, y, _ []float32) float32 { Erf(x, y); return 0 }},
	{"Sqrt", func(x, y, _ []float32) float32 { Sqrt(x, y); return 0 }},
	{"MultiplyAddRows", func(x, y, z []float32) float32 {
		cols := len(x) / 3
		MultiplyAddRows(Rows{x, cols}, Rows{y, cols}, z[:cols], 3)
		return 0
	}},
	{"Exp in place", func(x, _, _ []float32) float32 { Exp(x, x); return 0 }},
	{"Relu", func(x, y, _ []float32) float32 { Relu(x, y); return 0 }},
	{"ReluGrad", func(x, y, z []float32) float32 { ReluGrad(x, y, z); return 0 }},
	{"ReluGrad in place", func(x, y, _ []float32) float32 { ReluGrad(x, x, y); return 0 }},
	{"TanhGrad", func(x, y, z []float32) float32 { TanhGrad(x, y, z); return 0 }},
	{"SigmoidGrad", func(x, y, z []float32) float32 { SigmoidGrad(x, y, z); return 0 }},
	{"SGD", func(x, y, _ []float32) float32 { SGD(x, y, 0.1); return 0 }},
	{"Momentum", func(x, y, z []float32) float32 { Momentum(x, y, z, 0.1, 0.9); return 0 }},
	{"Adagrad", func(x, y, z []float32) float32 { Adagrad(x, y, z, 0.1, 1e-8); return 0 }},
	{"Adam", func(x, y, z []float32) float32 { Adam(x, y, z, x, 0.1, 0.9, 0.999, 1e-8, 3); return 0 }},
	{"FTRL", func(x, y, z []float32) float32 { FTRL(x, y, z, x, 0.1, 1, 0.5, 0.01); return 0 }},
	{"FTRL from the start", func(x, y, z []float32) float32 {
		clear(y)
		clear(z)
		FTRL(x, y, z, append([]float32(nil), x...), 0.1, 1, 0.5, 0.01)
		return 0
	}},
	{"IncrementalFTRL", func(x, y, z []float32) float32 {
		gradient := append([]float32(nil), x...)
		for i := range x {
			z[i] = copySign(z[i], 1)
			if i%3 == 0 {
				x[i] = 0
			}
		}
		IncrementalFTRL(x, y, z, gradient, 0.1, 1, 0.5, 0.01)
		return 0
	}},
	{"AddRow", func(x, y, _ []float32) float32 {
		cols := len(x) / 3
		AddRow(x[:3*cols], 3, cols, y[:cols])
		return 0
	}},
	{"SumRows", func(x, y, _ []float32) float32 {
		cols := len(x) / 3
		SumRows(y[:cols], x[:3*cols], 3, cols)
		return 0
	}},
	{"Softmax", func(x, y, _ []float32) float32 { Softmax(x, y, 1, len(x)); return 0 }},
	{"SoftmaxCrossEntropy", func(x, y, _ []float32) float32 {
		if len(x) == 0 {
			return 0
		}
		return float32(SoftmaxCrossEntropy(x, 1, len(x), []int32{int32(len(x) / 2)}, y))
	}},
}

// TestISAsAgree compares every function in every ISA bit for bit with its portable loop. It covers all lengths
// around the register and block widths, random alignments and special values.
func TestISAsAgree(t *testing.T) {
	isas := vectorISAs()
	if len(isas) == 0 {
		t.Skip("no SIMD support on this CPU or in this build")
	}
	for _, op := range operations {
		t.Run(op.name, func(t *testing.T) {
			for n := range 140 {
				for _, values := range []func(*rand.Rand) float32{normalFloat, anyFloat} {
					rng := rand.New(rand.NewPCG(uint64(n), 1))
					var in [3][]float32
					for i := range in {
						in[i] = fill(rng, n, values)
					}
					useISA(t, "portable")
					want, wantResult := runGuarded(t, rng, in, op.run)
					for _, isa := range isas {
						useISA(t, isa)
						got, gotResult := runGuarded(t, rng, in, op.run)
						if !sameValue(gotResult, wantResult) {
							t.Fatalf("%s, n=%d: result %v, want %v", isa, n, gotResult, wantResult)
						}
						for v := range got {
							if i := firstDifference(got[v], want[v]); i >= 0 {
								t.Fatalf("%s, n=%d: vector %d[%d] = %x, want %x, from %x %x %x",
									isa, n, v, i, got[v][i], want[v][i], in[0][i], in[1][i], in[2][i])
							}
						}
					}
				}
			}
		})
	}
}

// runGuarded runs f on copies of the vectors at random alignments, and fails if it writes outside them.
func runGuarded(t *testing.T, rng *rand.Rand, in [3][]float32, f func(x, y, z []float32) float32) ([3][]float32, float32) {
	t.Helper()
	const guard, margin = 12345.5, 32
	var padded, out [3][]float32
	for v := range in {
		start := margin + rng.IntN(16)
		padded[v] = make([]float32, start+len(in[v])+margin)
		for i := range padded[v] {
			padded[v][i] = guard
		}
		out[v] = padded[v][start : start+len(in[v])]
		copy(out[v], in[v])
	}
	result := f(out[0], out[1], out[2])
	for v := range padded {
		start := len(padded[v]) - margin - len(in[v])
		for i, x := range padded[v] {
			if (i < start || i >= start+len(in[v])) && x != guard {
				t.Fatalf("n=%d: wrote %v at element %d of vector %d", len(in[v]), x, i-start, v)
			}
		}
	}
	return out, result
}

func fill(rng *rand.Rand, n int, values func(*rand.Rand) float32) []float32 {
	x := make([]float32, n)
	for i := range x {
		x[i] = values(rng)
	}
	return x
}

// normalFloat draws from the standard normal distribution, like typical values in training.
func normalFloat(rng *rand.Rand) float32 { return float32(rng.NormFloat64()) }

// anyFloat returns a value of any magnitude, and occasionally a special value.
func anyFloat(rng *rand.Rand) float32 {
	if rng.IntN(8) == 0 {
		special := []float64{
			0, math.Copysign(0, -1), 1, -1, math.Inf(1), math.Inf(-1), math.NaN(), math.MaxFloat32, -math.MaxFloat32,
			0x1p-126, 0x1p-149, -0x1p-149, 88.8, -88, -103.9,
		}
		return float32(special[rng.IntN(len(special))])
	}
	return math.Float32frombits(rng.Uint32())
}

// firstDifference returns the first index at which the values differ, or -1.
func firstDifference(x, y []float32) int {
	for i := range x {
		if !sameValue(x[i], y[i]) {
			return i
		}
	}
	return -1
}

// TestMathISAsAgree compares the transcendental functions across instruction sets on many more inputs.
func TestMathISAsAgree(t *testing.T) {
	src, want, got := make([]float32, 4096), make([]float32, 4096), make([]float32, 4096)
	for _, f := range []struct {
		name string
		run  func(dst, src []float32)
	}{{"Exp", Exp}, {"Log", Log}, {"Tanh", Tanh}, {"Sigmoid", Sigmoid}} {
		for _, isa := range vectorISAs() {
			t.Run(fmt.Sprintf("%s/%s", f.name, isa), func(t *testing.T) {
				for block := range 40 {
					for i := range src { // spread over all bit patterns
						src[i] = math.Float32frombits(uint32(block*len(src)+i) * 26215)
					}
					useISA(t, "portable")
					f.run(want, src)
					useISA(t, isa)
					f.run(got, src)
					if i := firstDifference(got, want); i >= 0 {
						t.Fatalf("%s(%x) = %x, want %x", f.name, src[i], got[i], want[i])
					}
				}
			})
		}
	}
}
