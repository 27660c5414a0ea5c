package model

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// BenchmarkJobs measures one replica's gradient for the jobs of 'weir bench peers', and for DeepFM. It cycles through
// several batches, so that the CPU cannot learn their branches.
func BenchmarkJobs(b *testing.B) {
	denseLayers := func(units ...int) (layers []Layer) {
		for _, n := range units {
			layers = append(layers, Layer{Type: "dense", Units: n})
		}
		return layers
	}
	pool := Layer{Type: "max_pool", Size: 2}
	convolutions := []Layer{{Type: "conv2d", Size: 3, Units: 16}, pool, {Type: "conv2d", Size: 3, Units: 32}, pool, {Type: "dense", Units: 64}}
	for _, job := range []struct {
		name                                string
		spec                                Spec
		features, categories, classes, rows int
	}{
		{"small", Spec{Layers: denseLayers(128)}, 784, 0, 10, 32},
		{"wide", Spec{Layers: denseLayers(1024, 1024)}, 784, 0, 10, 128},
		{"convolution", Spec{Image: []int{28, 28}, Layers: convolutions}, 784, 0, 10, 32},
		{"logistic", Spec{}, 0, 7, 2, 4096},
		{"factors", Spec{Factors: 16}, 0, 7, 2, 1024},
		{"deep", Spec{Factors: 16, Layers: denseLayers(64, 32)}, 0, 7, 2, 1024},
		{"deepfm", Spec{Factors: 16, Layers: denseLayers(64, 32)}, 13, 26, 2, 512},
	} {
		b.Run(job.name, func(b *testing.B) {
			schema := schemaOf(job.features, job.classes)
			for i := range job.categories {
				schema.Categories = append(schema.Categories, fmt.Sprint("category", i))
			}
			m, err := New(job.spec, schema)
			if err != nil {
				b.Fatal(err)
			}
			rng := rand.New(rand.NewPCG(7, 8))
			params, grad, ws := make([]float32, m.NumParameters()), make([]float32, m.NumParameters()), NewWorkspace()
			m.Initialize(params, 0, 1)
			batches := make([]Batch, 8)
			for i := range batches {
				batches[i] = jobBatch(rng, m, job.rows)
			}
			reportFastest(b, func(i int) { m.Gradient(ws, params, batches[i%len(batches)], grad) })
		})
	}
}

// jobBatch returns random records, whose categories have 150 values each.
func jobBatch(rng *rand.Rand, m *Model, rows int) Batch {
	const values = 150
	b := randomBatch(rng, m, rows)
	if m.categories == 0 {
		return b
	}
	b.Table, b.Categories = make([]float32, m.categories*values*m.dimension()), make([]uint32, rows*m.categories)
	for i := range b.Table {
		b.Table[i] = 0.1 * float32(rng.NormFloat64())
	}
	for i := range b.Categories {
		b.Categories[i] = uint32(i%m.categories*values + rng.IntN(values))
	}
	return b
}

// BenchmarkSmallBatch measures the model of 'weir bench network'. With several versions of the parameters, they are not
// in the CPU cache, as in a job whose processes share a machine.
func BenchmarkSmallBatch(b *testing.B) {
	m := mustNew(b, Spec{Layers: slices.Repeat([]Layer{{Type: "dense", Units: 700}}, 4)}, 64, 2)
	for _, numVersions := range []int{1, 12} {
		b.Run(fmt.Sprint("versions=", numVersions), func(b *testing.B) {
			rng := rand.New(rand.NewPCG(7, 8))
			params, batch, ws := randomParams(m, rng), randomBatch(rng, m, 8), NewWorkspace()
			versions, grad := slices.Repeat(params, numVersions), make([]float32, len(params))
			reportFastest(b, func(i int) { m.Gradient(ws, versions[i%numVersions*len(params):][:len(params)], batch, grad) })
		})
	}
}

// reportFastest benchmarks f and also reports its fastest call, which other processes disturb less than the mean.
func reportFastest(b *testing.B, f func(iteration int)) {
	b.Helper()
	fastest := time.Duration(math.MaxInt64)
	for i := 0; b.Loop(); i++ {
		start := time.Now()
		f(i)
		fastest = min(fastest, time.Since(start))
	}
	b.ReportMetric(float64(fastest), "min-ns/op")
}
