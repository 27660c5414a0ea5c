package program_test

import (
	"math"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
)

// The gradients of embedding rows and parameters must match finite differences.
func TestPythonGradientReachesTheRowsOfEmbeddings(t *testing.T) {
	const rows, features = 5, 2
	s := schema(features, 3)
	s.Categories = []string{"each(items)", "city"}
	p, d := start(t, program.Config{Program: model.Program{Class: "net:Bag"}, Schema: s, Seed: 3})
	b := batch(rows, s, 5)
	b.Embedded = []model.Embedded{{Values: make([]float32, rows*2)}, {Values: make([]float32, rows*3*4), Mask: make([]float32, rows*3)}}
	for i, e := range b.Embedded {
		random.Uniform(e.Values, random.Key{Seed: uint64(i)}, 0)
		b.EmbeddedGradients = append(b.EmbeddedGradients, make([]float32, len(e.Values)))
	}
	for i := range b.Embedded[1].Mask {
		b.Embedded[1].Mask[i] = float32(i % 2)
	}
	gradient, others := make([]float32, len(d.Start)), b
	others.EmbeddedGradients = [][]float32{make([]float32, rows*2), make([]float32, rows*3*4)}
	loss := func() float64 {
		loss, err := p.Gradient(d.Start, others, make([]float32, len(d.Start)))
		if err != nil {
			t.Fatal(err)
		}
		return loss
	}
	if _, err := p.Gradient(d.Start, b, gradient); err != nil {
		t.Fatal(err)
	}
	for name, part := range map[string]struct{ values, gradient []float32 }{
		"parameters": {d.Start, gradient}, "city": {b.Embedded[0].Values, b.EmbeddedGradients[0]}, "items": {b.Embedded[1].Values, b.EmbeddedGradients[1]},
	} {
		for i, value := range part.values {
			const step = 1.0 / 64
			part.values[i] = value + step
			change := loss()
			part.values[i] = value - step
			change -= loss()
			part.values[i] = value
			if want := change / (2 * step); math.Abs(want-float64(part.gradient[i])) > 2e-3 {
				t.Errorf("value %d of %s: got gradient %v, want %v by finite differences", i, name, part.gradient[i], want)
			}
		}
	}
}
