package model

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// An untrained classifier predicts the class frequencies of the training set for every record.
func TestInitialPredictionsEqualClassPriors(t *testing.T) {
	for _, c := range []struct {
		name       string
		spec       Spec
		records    []int
		categories []string
	}{
		{"two classes", Spec{}, []int{900, 100}, nil},
		{"four classes, one of them new", Spec{}, []int{700, 200, 100, 0}, nil},
		{"two classes with categories and a single logit", Spec{}, []int{10, 990}, []string{"city"}},
	} {
		schema := schemaOf(3, len(c.records))
		schema.Edition, schema.ClassRecords, schema.Categories = edition.Newest, c.records, c.categories
		m, err := New(c.spec, schema)
		if err != nil {
			t.Fatal(err)
		}
		params := make([]float32, m.NumParameters())
		m.Initialize(params, 0, 7)
		other := make([]float32, len(params))
		m.Initialize(other, 0, 8)
		if !slices.Equal(params, other) {
			t.Errorf("%s: the initial parameters of a convex model depend on the seed", c.name)
		}
		rng := rand.New(rand.NewPCG(1, 2))
		b := Batch{Rows: 1, Features: []float32{rng.Float32(), rng.Float32(), rng.Float32()}}
		if len(c.categories) > 0 {
			b.Categories, b.Table = []uint32{0}, make([]float32, m.Tables()[0].Dimension)
		}
		out := make([]float32, len(c.records))
		m.Predict(NewWorkspace(), params, b, out)
		total := 0
		for _, n := range c.records {
			total += n
		}
		for i, n := range c.records {
			// Add-one smoothing keeps the logarithm finite.
			if want := float64(n+1) / float64(total+len(c.records)); math.Abs(float64(out[i])-want) > 1e-5 {
				t.Errorf("%s: class %d: got probability %v, want %v", c.name, i, out[i], want)
			}
		}
	}
}
