package sdk

import (
	"math"
	"testing"

	"gorgonia.org/tensor"
)

// traceFunction returns the parameter layout of f and initial parameter values.
func traceFunction(t *testing.T, f func(g *Graph, x *Value) *Value, features int) (*layout, []float32) {
	t.Helper()
	g := newGraph(nil, nil, nil)
	f(g, g.input(featuresInput, floatTensor(make([]float32, 2*features), []int{2, features})))
	l := newLayout(g.parameters.requested)
	flat := make([]float32, l.size)
	l.initialize(flat, 7)
	for i := range flat { // Nonzero biases expose more errors.
		flat[i] += float32(math.Sin(float64(i))) / 4
	}
	return l, flat
}

// TestGradients checks the gradient of each operation against central finite differences of a weighted sum of the
// outputs.
func TestGradients(t *testing.T) {
	functions := map[string]func(g *Graph, x *Value) *Value{
		"MatMul": func(g *Graph, x *Value) *Value { return g.Dense("a", x, 3) },
		"shared": func(g *Graph, x *Value) *Value {
			w := g.Parameter("w", 4, 4)
			return x.MatMul(w).Tanh().MatMul(w)
		},
		"Sub":       func(g *Graph, x *Value) *Value { return g.Parameter("b", 4).Sub(g.Dense("a", x, 4)) },
		"Mul":       func(g *Graph, x *Value) *Value { return g.Dense("a", x, 4).Mul(g.Parameter("b", 4)) },
		"Div":       func(g *Graph, x *Value) *Value { return g.Dense("a", x, 4).Div(g.Dense("b", x, 1).Exp()) },
		"Relu":      func(g *Graph, x *Value) *Value { return g.Dense("a", x, 6).Relu() },
		"Sigmoid":   func(g *Graph, x *Value) *Value { return g.Dense("a", x, 3).Sigmoid() },
		"Log":       func(g *Graph, x *Value) *Value { return g.Dense("a", x, 3).Exp().Log() },
		"Sqrt":      func(g *Graph, x *Value) *Value { return g.Dense("a", x, 3).Exp().Sqrt() },
		"Softmax":   func(g *Graph, x *Value) *Value { return g.Dense("a", x, 5).Softmax() },
		"Sum":       func(g *Graph, x *Value) *Value { return g.Dense("a", x, 6).Reshape(2, 3).Sum(1) },
		"Mean":      func(g *Graph, x *Value) *Value { return g.Dense("a", x, 6).Reshape(2, 3).Mean(-1) },
		"Transpose": func(g *Graph, x *Value) *Value { return g.Dense("a", x, 6).Reshape(2, 3).Transpose(1, 0) },
		"Concat":    func(g *Graph, x *Value) *Value { return Concat(g.Dense("a", x, 2), x, g.Dense("b", x, 3)).Tanh() },
		"attention": func(g *Graph, x *Value) *Value {
			q, k, v := g.Dense("q", x, 12).Reshape(3, 4), g.Dense("k", x, 12).Reshape(3, 4), g.Dense("v", x, 12).Reshape(3, 4)
			return q.MatMul(k.Transpose(1, 0)).Softmax().MatMul(v)
		},
		"normalised": func(g *Graph, x *Value) *Value {
			h := g.Dense("a", x, 6)
			h = h.Sub(h.Mean(-1))
			return h.Div(h.Mul(h).Mean(-1).Add(g.Number(1e-3)).Sqrt())
		},
	}
	const records, features = 3, 4
	x := make([]float32, records*features)
	for i := range x {
		x[i] = float32(math.Cos(float64(3 * i)))
	}
	for name, f := range functions {
		t.Run(name, func(t *testing.T) {
			l, flat := traceFunction(t, f, features)
			value := func(gradient []float32) float64 {
				g := newGraph(l, flat, gradient)
				out := f(g, g.input(featuresInput, tensor.New(tensor.WithShape(records, features), tensor.WithBacking(x))))
				weights := make([]float32, out.tensor.Size())
				sum := 0.0
				for i, y := range out.floats() {
					weights[i] = float32(math.Sin(float64(2*i + 1)))
					sum += float64(y) * float64(weights[i])
				}
				if gradient != nil {
					g.backward(out, weights)
				}
				return sum
			}
			gradient := make([]float32, l.size)
			value(gradient)
			const step = 1e-2
			for i := range flat {
				original := flat[i]
				flat[i] = original + step
				plus := value(nil)
				flat[i] = original - step
				minus := value(nil)
				flat[i] = original
				want := (plus - minus) / (2 * step)
				if math.Abs(want-float64(gradient[i])) > 0.01*max(1, math.Abs(want)) {
					t.Errorf("parameter %d: got gradient %g, want %g by finite differences", i, gradient[i], want)
				}
			}
		})
	}
}
