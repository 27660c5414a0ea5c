package model

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
)

// randomBatch returns records with normally distributed features.
func randomBatch(rng *rand.Rand, m *Model, rows int) Batch {
	b := Batch{Rows: rows, Features: make([]float32, rows*m.NumFeatures()), Draws: random.Key{Seed: rng.Uint64(), Purpose: random.Dropout}}
	for i := range b.Features {
		b.Features[i] = float32(rng.NormFloat64())
	}
	if m.NumClasses() == 0 {
		b.Targets = make([]float32, rows*m.NumOutputs())
		for i := range b.Targets {
			b.Targets[i] = float32(rng.NormFloat64())
		}
		return b
	}
	b.Labels = make([]int32, rows)
	for i := range b.Labels {
		b.Labels[i] = int32(rng.IntN(m.NumClasses()))
	}
	return b
}

func randomParams(m *Model, rng *rand.Rand) []float32 {
	params := make([]float32, m.NumParameters())
	m.Initialize(params, 0, rng.Uint64())
	for i := range params {
		params[i] += 0.1 * float32(rng.NormFloat64()) // Perturb the biases too.
	}
	return params
}

// referenceLoss computes the whole model in float64, with plain loops and package math.
func referenceLoss(m *Model, params []float64, b Batch) float64 {
	sum := 0.0
	for r := range b.Rows {
		x := make([]float64, m.inputs)
		for i := range x {
			x[i] = float64(b.Features[r*m.inputs+i])
		}
		for i, l := range m.layers {
			x = referenceForward(m, l, params, b, i, r, x)
		}
		if b.Targets != nil {
			sum += math.Pow(x[0]-float64(b.Targets[r]), 2)
			continue
		}
		total := 0.0
		for _, v := range x {
			total += math.Exp(v)
		}
		sum += math.Log(total) - x[b.Labels[r]]
	}
	return sum
}

func TestGradientEqualsFiniteDifferences(t *testing.T) {
	for _, spec := range []Spec{
		{},
		{Layers: []Layer{{Type: "dense", Units: 5}}},
		{Layers: []Layer{{Type: "dense", Units: 4, Activation: "tanh"}, {Type: "dense", Units: 6, Activation: "sigmoid"}}},
		{Layers: []Layer{{Type: "dense", Units: 9, Activation: "none"}, {Type: "dense", Units: 3, Activation: "relu"}, {Type: "dense", Units: 5}}},
		{Layers: []Layer{{Type: "dropout", Rate: 0.25}, {Type: "dense", Units: 9}, {Type: "dropout", Rate: 0.5}}},
		{Layers: []Layer{{Type: "layer_norm"}, {Type: "dense", Units: 9, Activation: "tanh"}, {Type: "layer_norm"}, {Type: "dense", Units: 4}}},
		{Layers: []Layer{{Type: "cross"}, {Type: "cross"}, {Type: "cross"}}},
		{Layers: []Layer{{Type: "dense", Units: 5, Activation: "tanh"}, {Type: "cross"}, {Type: "dropout", Rate: 0.2}, {Type: "cross", Rank: 2}, {Type: "cross"}, {Type: "cross", Rank: 3}, {Type: "dense", Units: 4}}},
		{Image: []int{5, 6, 2}, Layers: []Layer{
			{Type: "conv2d", Size: 2, Units: 3, Activation: "tanh"}, {Type: "max_pool", Size: 2}, {Type: "dropout", Rate: 0.1}, {Type: "conv2d", Size: 2, Units: 4, Activation: "none"},
		}},
		{Image: []int{4, 5}, Layers: []Layer{{Type: "max_pool", Size: 2}, {Type: "conv2d", Size: 1, Units: 3}, {Type: "layer_norm"}, {Type: "dense", Units: 5}}},
		{Loss: "mse"},
		{Loss: "mse", Layers: []Layer{{Type: "dense", Units: 6, Activation: "tanh"}}},
	} {
		t.Run(fmt.Sprint(spec), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(1, 2))
			classes := 3
			if spec.Loss == "mse" {
				classes = 0
			}
			features := 7
			if len(spec.Image) > 0 {
				features = shapeOf(spec.Image).size()
			}
			m := mustNew(t, spec, features, classes)
			params, b := randomParams(m, rng), randomBatch(rng, m, 11)
			grad := make([]float32, len(params))
			grad[0] = 1e9 // must be overwritten
			got := m.Gradient(NewWorkspace(), params, b, grad)

			exact := make([]float64, len(params))
			for i, p := range params {
				exact[i] = float64(p)
			}
			if want := referenceLoss(m, exact, b); math.Abs(got-want) > 1e-5*want {
				t.Errorf("loss %v, want %v", got, want)
			}
			// A step of 1e-6 in float64 has an error near 1e-9, so the tolerance covers only float32 rounding.
			const h = 1e-6
			for i := range params {
				original := exact[i]
				exact[i] = original + h
				lossPlus := referenceLoss(m, exact, b)
				exact[i] = original - h
				lossMinus := referenceLoss(m, exact, b)
				exact[i] = original
				if want := (lossPlus - lossMinus) / (2 * h); math.Abs(float64(grad[i])-want) > 1e-4 {
					t.Errorf("gradient[%d] = %v, want %v", i, grad[i], want)
				}
			}
		})
	}
}

// Prediction, scoring and training must compute the same function.
func TestPredictAgreesWithLoss(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	m := mustNew(t, Spec{Layers: []Layer{{Type: "dense", Units: 8}}}, 5, 4)
	params, b := randomParams(m, rng), randomBatch(rng, m, 20)
	ws := NewWorkspace()
	probabilities := make([]float32, b.Rows*m.NumClasses())
	m.Predict(ws, params, b, probabilities)
	want, wantCorrect := 0.0, 0
	for r, label := range b.Labels {
		row := probabilities[r*4 : r*4+4]
		if sum := row[0] + row[1] + row[2] + row[3]; math.Abs(float64(sum)-1) > 1e-6 {
			t.Errorf("record %d: probabilities %v sum to %v", r, row, sum)
		}
		want -= math.Log(float64(row[label]))
		if slices.Max(row) == row[label] {
			wantCorrect++
		}
	}
	got, _, _ := m.Score(ws, params, b)
	e := m.NewEvaluation()
	e.Add(params, b)
	if accuracy := e.Metrics()["accuracy"]; math.Abs(got-want) > 1e-5*want || accuracy != float64(wantCorrect)/20 {
		t.Errorf("score: loss %v and accuracy %v, want %v and %d correct", got, accuracy, want, wantCorrect)
	}
	if trainLoss := m.Gradient(ws, params, b, make([]float32, len(params))); trainLoss != got {
		t.Errorf("loss %v in training, %v in evaluation", trainLoss, got)
	}
}

func TestEmptyBatch(t *testing.T) {
	m := mustNew(t, Spec{}, 2, 2)
	params, grad := make([]float32, 6), []float32{1, 2, 3, 4, 5, 6}
	if loss := m.Gradient(NewWorkspace(), params, Batch{}, grad); loss != 0 || slices.Max(grad) != 0 {
		t.Errorf("loss %v, gradient %v", loss, grad)
	}
}

func TestSteadyStateAllocatesNothing(t *testing.T) {
	// The vector kernels use a buffer pool, which the garbage collector or the race detector may empty. The portable
	// ones do not.
	best := kernel.ISA()
	if err := kernel.SetISA("portable"); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := kernel.SetISA(best); err != nil {
			t.Error(err)
		}
	}()
	rng := rand.New(rand.NewPCG(5, 6))
	m := mustNew(t, Spec{Layers: []Layer{{Type: "dense", Units: 32}, {Type: "dense", Units: 16}}}, 24, 10)
	params, b, ws := randomParams(m, rng), randomBatch(rng, m, 32), NewWorkspace()
	grad, out := make([]float32, len(params)), make([]float32, 32*10)
	small := b
	small.Rows, small.Features, small.Labels = 3, b.Features[:3*24], b.Labels[:3]
	step := func() {
		m.Gradient(ws, params, b, grad)
		m.Gradient(ws, params, small, grad) // the last step of an epoch
		m.Predict(ws, params, b, out)
	}
	if n := testing.AllocsPerRun(10, step); n != 0 {
		t.Errorf("got %v allocations per step, want 0", n)
	}
}

func BenchmarkGradient(b *testing.B) {
	for _, units := range []int{32, 256, 1024} {
		b.Run(fmt.Sprintf("units=%d/rows=32", units), func(b *testing.B) {
			rng := rand.New(rand.NewPCG(7, 8))
			m := mustNew(b, Spec{Layers: []Layer{{Type: "dense", Units: units}}}, 64, 10)
			params, batch, ws := randomParams(m, rng), randomBatch(rng, m, 32), NewWorkspace()
			grad := make([]float32, len(params))
			b.ReportAllocs()
			for b.Loop() {
				m.Gradient(ws, params, batch, grad)
			}
			// The forward pass, the weight gradient and the input gradient each take two operations per weight and
			// record.
			operations := 2 * 32 * float64(2*m.NumParameters()+10*units) * float64(b.N)
			b.ReportMetric(operations/b.Elapsed().Seconds()/1e9, "GFLOP/s")
		})
	}
}

func BenchmarkConvolution(b *testing.B) {
	rng := rand.New(rand.NewPCG(7, 8))
	m := mustNew(b, Spec{Image: []int{28, 28}, Layers: []Layer{
		{Type: "conv2d", Size: 3, Units: 16},
		{Type: "max_pool", Size: 2},
		{Type: "conv2d", Size: 3, Units: 32},
		{Type: "max_pool", Size: 2},
		{Type: "dense", Units: 64},
	}}, 28*28, 10)
	params, batch, ws := randomParams(m, rng), randomBatch(rng, m, 32), NewWorkspace()
	grad := make([]float32, len(params))
	for b.Loop() {
		m.Gradient(ws, params, batch, grad)
	}
}
