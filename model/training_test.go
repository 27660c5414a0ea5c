package model

import (
	"math/rand/v2"
	"testing"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// TestTrainingDigestIsPortable trains from initialization to the digest, with every instruction set that the CPU
// supports. The digests were recorded on amd64, and 'make test-arm64' checks them on arm64.
func TestTrainingDigestIsPortable(t *testing.T) {
	best := kernel.ISA()
	t.Cleanup(func() {
		if err := kernel.SetISA(best); err != nil {
			t.Error(err)
		}
	})
	for _, test := range []struct {
		name   string
		spec   Spec
		schema Schema
		update optimizerStep
		want   string
	}{
		{
			name: "dense with Adam",
			spec: Spec{Layers: []Layer{
				{Type: "dense", Units: 48},
				{Type: "dropout", Rate: 0.1},
				{Type: "layer_norm"},
				{Type: "dense", Units: 21, Activation: "tanh"},
			}},
			schema: schemaOf(30, 10),
			update: func(w, m, v, g []float32, step int) { kernel.Adam(w, m, v, g, 0.01, 0.9, 0.999, 1e-8, step) },
			want:   "8fff86c73c37258900674ec14c1bcacbcafe05297cbd08e3c9d6b65fe2550074",
		},
		{
			name: "convolution with momentum",
			spec: Spec{Image: []int{8, 8}, Layers: []Layer{
				{Type: "conv2d", Size: 3, Units: 6},
				{Type: "max_pool", Size: 2},
				{Type: "dense", Units: 16, Activation: "sigmoid"},
			}},
			schema: schemaOf(64, 3),
			update: func(w, m, _, g []float32, _ int) { kernel.Momentum(w, m, g, 0.002, 0.9) },
			want:   "b2fed134c30dbd909e95b6136157c87eba84bb68122aa81a61d6d14ceff0f35c",
		},
		{
			name:   "factors with Adagrad",
			spec:   Spec{Factors: 16, Layers: []Layer{{Type: "dense", Units: 20}}},
			schema: tableSchema(4),
			update: func(w, s, _, g []float32, _ int) { kernel.Adagrad(w, s, g, 0.05, 1e-8) },
			want:   "3d505e32c63109c9ebdda5207d921c2d590b5b0c2c07c1a2c177e5c2cd591c9b",
		},
		{
			name:   "logistic with FTRL",
			schema: tableSchema(9),
			update: func(w, z, n, g []float32, _ int) { kernel.FTRL(w, z, n, g, 0.1, 1, 0.5, 0.01) },
			want:   "5be0a1b38a9ce19b3814bbf807b9744486db19e4b408a8932c6e3c95f0bbb03b",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			m, err := New(test.spec, test.schema)
			if err != nil {
				t.Fatal(err)
			}
			for _, isa := range []string{"portable", "avx2", "avx512", "neon"} {
				if kernel.SetISA(isa) != nil {
					continue
				}
				if got := trainOnRandomRecords(t, m, len(test.schema.Categories), test.update); got != test.want {
					t.Errorf("%s: digest %s, want %s", isa, got, test.want)
				}
			}
		})
	}
}

// optimizerStep updates the parameters w, and up to two slots of optimizer state, from the gradient g.
type optimizerStep func(w, slot1, slot2, g []float32, step int)

// trainOnRandomRecords trains m for 50 steps and returns its digest.
func trainOnRandomRecords(t *testing.T, m *Model, categories int, update optimizerStep) string {
	const steps, rows, tableRows, seed = 50, 34, 11, 1
	params, grad := make([]float32, m.NumParameters()), make([]float32, m.NumParameters())
	m.Initialize(params, 0, seed)
	b := Batch{Rows: rows, Features: make([]float32, rows*m.NumFeatures()), Labels: make([]int32, rows)}
	var keys []uint64
	if categories > 0 {
		width := m.Tables()[0].Dimension
		b.Categories, b.Table = make([]uint32, rows*categories), make([]float32, tableRows*width)
		for i := range tableRows {
			keys = append(keys, uint64(i))
			m.InitializeRow(b.Table[i*width:][:width], uint64(i), seed)
		}
	}
	slot1, slot2 := make([]float32, len(params)+len(b.Table)), make([]float32, len(params)+len(b.Table))
	rng, ws, n := rand.New(rand.NewPCG(seed, 2)), NewWorkspace(), len(params)
	for step := 1; step <= steps; step++ {
		for i := range b.Features {
			b.Features[i] = rng.Float32() - 0.5
		}
		for i := range b.Categories {
			b.Categories[i] = rng.Uint32N(tableRows)
		}
		for i := range b.Labels {
			b.Labels[i] = rng.Int32N(int32(m.NumClasses()))
		}
		b.Draws = random.Key{Seed: rng.Uint64(), Purpose: random.Dropout}
		m.Gradient(ws, params, b, grad)
		update(params, slot1[:n], slot2[:n], grad, step)
		if categories > 0 {
			update(b.Table, slot1[n:], slot2[n:], ws.TableGradient(), step)
		}
	}
	if !kernel.Finite(params) {
		t.Fatal("training diverged")
	}
	if categories == 0 {
		return m.Digest(params)
	}
	table, err := m.NewRows(keys, b.Table)
	if err != nil {
		t.Fatal(err)
	}
	return m.Digest(params, table.Digest()...)
}
