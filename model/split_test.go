package model

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// HP5
func TestSplitProductsGiveTheSameBits(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 12 {
		features, rows := 100+rng.IntN(500), 60+rng.IntN(150)
		m, err := New(Spec{Layers: []Layer{{Type: "dense", Units: 200 + rng.IntN(400)}, {Type: "dense", Units: 128 * (1 + rng.IntN(3))}}}, schemaOf(features, 3))
		if err != nil {
			t.Fatal(err)
		}
		params, want, got := make([]float32, m.NumParameters()), make([]float32, m.NumParameters()), make([]float32, m.NumParameters())
		m.Initialize(params, 0, 1)
		batch, threads, numSplits := jobBatch(rng, m, rows), 2+rng.IntN(30), 0
		split := NewWorkspace()
		split.SplitWith(threads, func(parts int, do func(int)) {
			numSplits++
			for _, part := range rng.Perm(parts) {
				do(part)
			}
		})
		isSameLoss := m.Gradient(split, params, batch, got) == m.Gradient(NewWorkspace(), params, batch, want)
		if !isSameLoss || !slices.Equal(raw.Bytes(got), raw.Bytes(want)) || numSplits == 0 {
			t.Errorf("%d records with %d features on %d threads: another gradient after %d splits", rows, features, threads, numSplits)
		}
	}
}
