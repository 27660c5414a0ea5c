package program_test

import (
	"errors"
	"math"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/transport/shm"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// schema returns a schema with numeric features x0, x1, … and the given number of classes.
func schema(features, classes int) model.Schema {
	s := model.Schema{Label: "kind"}
	for i := range features {
		s.Features = append(s.Features, model.Feature{Name: "x" + string(rune('0'+i%10)), Scale: 1})
	}
	for i := range classes {
		s.Classes = append(s.Classes, string(rune('a'+i)))
	}
	return s
}

func batch(rows int, s model.Schema, seed uint64) program.Batch {
	b := program.Batch{Arrays: model.Arrays{Rows: rows, Features: make([]float32, rows*len(s.Features))}, Draws: random.Key{Seed: seed, Purpose: random.Dropout}}
	random.Uniform(b.Features, random.Key{Seed: seed}, 0)
	for i := range rows {
		b.Labels = append(b.Labels, int32(i*7%len(s.Classes)))
	}
	return b
}

// sampleOf returns three records of a schema.
func sampleOf(s model.Schema) model.Batch {
	b := batch(3, s, 1)
	return model.Batch{Rows: b.Rows, Features: b.Features, Labels: b.Labels}
}

// start starts a class from testdata and calls Describe.
func start(t *testing.T, cfg program.Config) (*program.Program, *program.Description) {
	t.Helper()
	cfg.Python, cfg.Dir = python.With(t, "torch"), "testdata"
	if cfg.Parent == "" {
		cfg.Parent = openParent(t, cfg.Python)
	}
	if cfg.Sample.Rows == 0 {
		cfg.Sample = sampleOf(cfg.Schema)
	}
	if cfg.Output == nil {
		cfg.Output = t.Output()
	}
	p, err := program.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	if cfg.SeparateBase {
		createBase(t, p)
	}
	d, err := p.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return p, d
}

// transposed converts a weight matrix from PyTorch's layout, with one row per output, to Weir's.
func transposed(weight []float32, outputs, inputs int) []float32 {
	result := make([]float32, len(weight))
	for o := range outputs {
		for i := range inputs {
			result[i*outputs+o] = weight[o*inputs+i]
		}
	}
	return result
}

func maxDiff(a, b []float32) (largest float64) {
	for i := range a {
		largest = max(largest, math.Abs(float64(a[i]-b[i])))
	}
	return largest
}

// A PyTorch module has the same gradient as the equivalent built-in layers, up to rounding.
func TestPythonGradientMatchesBuiltInLayers(t *testing.T) {
	const features, hidden, classes, rows = 7, 16, 3, 33
	s := schema(features, classes)
	p, d := start(t, program.Config{Program: model.Program{Class: "net:Net"}, Schema: s, Seed: 3})
	builtin, err := model.New(model.Spec{Layers: []model.Layer{{Type: "dense", Units: hidden}}}, s)
	if err != nil {
		t.Fatal(err)
	}
	// Both use the order hidden.bias, hidden.weight, out.bias, out.weight.
	convert := func(vector []float32) []float32 {
		weight, out := vector[hidden:][:hidden*features], vector[hidden+hidden*features:]
		result := append(append([]float32(nil), vector[:hidden]...), transposed(weight, hidden, features)...)
		return append(append(result, out[:classes]...), transposed(out[classes:], classes, hidden)...)
	}
	if len(d.Start) != builtin.NumParameters() {
		t.Fatalf("%d values", len(d.Start))
	}
	b := batch(rows, s, 5)
	want := make([]float32, builtin.NumParameters())
	wantLoss := builtin.Gradient(model.NewWorkspace(), convert(d.Start), model.Batch{Rows: rows, Features: b.Features, Labels: b.Labels}, want)

	shared, err := shm.New(2 * 4096)
	if err != nil {
		t.Fatal(err)
	}
	defer shared.Close()
	inPlace := wire.Floats(shared.Bytes())
	for name, memory := range map[string][]float32{"copied": make([]float32, 2048), "in place": inPlace} {
		parameters, gradient := memory[:len(d.Start)], memory[1024:][:len(d.Start)]
		if name == "in place" { // A server that fails while the worker joins leaves the program with an empty, abandoned mapping.
			clear(memory)
			if err := errors.Join(p.Share(shared), shared.Renew()); err != nil {
				t.Fatal(err)
			}
		}
		copy(parameters, d.Start)
		for range 2 { // Gradients must not accumulate across calls.
			loss, err := p.Gradient(parameters, b, gradient)
			if err != nil {
				t.Fatal(err)
			}
			if math.Abs(loss-wantLoss) > 1e-4 {
				t.Errorf("%s: loss %g, want %g", name, loss, wantLoss)
			}
			if diff := maxDiff(convert(gradient), want); diff > 1e-5 {
				t.Errorf("%s: the gradient is off by %g", name, diff)
			}
		}
	}
}
