package program_test

import (
	"math"
	"slices"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// gradientOf returns the loss and gradient of a class in testdata/kinds.py at its initial parameters.
func gradientOf(t *testing.T, class string, s model.Schema, b program.Batch) (p *program.Program, d *program.Description, loss float64, gradient []float32) {
	t.Helper()
	p, d = start(t, program.Config{Program: model.Program{Class: "kinds:" + class}, Schema: s, Seed: 3})
	gradient = make([]float32, len(d.Start))
	loss, err := p.Gradient(d.Start, b, gradient)
	if err != nil {
		t.Fatal(err)
	}
	return p, d, loss, gradient
}

// The result is the same whether the loss is a mean, a sum or per record, and wherever the module stores its parameters
// and gradients.
func TestPythonGradientIsSummedForAnyReduction(t *testing.T) {
	s := schema(7, 3)
	b := batch(33, s, 5)
	_, _, wantLoss, want := gradientOf(t, "Plain", s, b)
	for _, class := range []string{"Mean", "Sum", "Each", "Own", "Moves"} {
		if _, _, loss, gradient := gradientOf(t, class, s, b); math.Abs(loss-wantLoss) > 1e-4 || maxDiff(gradient, want) > 1e-5 {
			t.Errorf("%s: loss %g, want %g; the gradient is off by %g", class, loss, wantLoss, maxDiff(gradient, want))
		}
	}
}

// Running averages are reported as for built-in layers, and a batch of one record is accepted.
func TestPythonRunningAveragesMatchBuiltInLayers(t *testing.T) {
	const features, classes = 7, 3
	s := schema(features, classes)
	s.Edition = edition.Newest
	builtin, err := model.New(model.Spec{Layers: []model.Layer{{Type: "batch_norm"}}}, s)
	if err != nil {
		t.Fatal(err)
	}
	b := batch(33, s, 5)
	p, d, loss, gradient := gradientOf(t, "Normal", s, b)
	// Both use the order: norm bias and weight, output bias and weight, mean, variance.
	offset := 2*features + classes
	convert := func(v []float32) []float32 {
		return slices.Concat(v[:offset], transposed(v[offset:][:classes*features], classes, features), v[offset+classes*features:])
	}
	if d.Layout.Averages != 2*features || len(d.Start) != builtin.NumParameters() {
		t.Fatalf("%d of %d values are averages", d.Layout.Averages, len(d.Start))
	}
	want := make([]float32, len(gradient))
	wantLoss := builtin.Gradient(model.NewWorkspace(), convert(d.Start), model.Batch{Rows: b.Rows, Features: b.Features, Labels: b.Labels}, want)
	if math.Abs(loss-wantLoss) > 1e-3 || maxDiff(convert(gradient), want) > 1e-3 {
		t.Errorf("loss %g, want %g; the gradient is off by %g", loss, wantLoss, maxDiff(convert(gradient), want))
	}
	if _, err := p.Gradient(d.Start, batch(1, s, 5), gradient); err != nil {
		t.Errorf("single record: %v", err)
	}
}

// A frozen parameter is treated as a running average that never changes, so the optimizer skips it.
func TestPythonFrozenParametersAreNotUpdated(t *testing.T) {
	s := schema(7, 3)
	_, d, _, gradient := gradientOf(t, "Frozen", s, batch(33, s, 5))
	if last := d.Layout.Tensors[1]; last.Name != "out.bias" || d.Layout.Averages != 3 || !slices.Equal(gradient[21:], make([]float32, 3)) {
		t.Errorf("the last tensor is %s, %d averages, gradient %v", last.Name, d.Layout.Averages, gradient[21:])
	}
}

func TestPythonLazyLayersTakeTheirSizesFromTheData(t *testing.T) {
	s := schema(7, 3)
	_, d, _, _ := gradientOf(t, "Lazy", s, batch(33, s, 5))
	if weight := d.Layout.Tensors[1]; !slices.Equal(weight.Shape, []int{3, 7}) {
		t.Errorf("the shape of %s is %v", weight.Name, weight.Shape)
	}
}

func TestPythonTwoClassesMayHaveOneLogit(t *testing.T) {
	s := schema(7, 2)
	b := batch(5, s, 5)
	p, d, loss, _ := gradientOf(t, "Logit", s, b)
	out, want := make([]float32, 10), 0.0
	if err := p.Outputs(d.Start, b.Arrays, out); err != nil {
		t.Fatal(err)
	}
	for i, label := range b.Labels {
		if out[2*i] != 0 {
			t.Errorf("the first class has the logit %g, want 0", out[2*i])
		}
		logit := float64(out[2*i+1])
		want += math.Log1p(math.Exp(logit)) - logit*float64(label)
	}
	if math.Abs(loss-want) > 1e-5 {
		t.Errorf("loss %g, want %g", loss, want)
	}
}

// Random numbers depend only on Batch.Draws, so a repeated training step is bit-for-bit identical in any process.
func TestPythonRandomNumbersAreDeterministic(t *testing.T) {
	s := schema(7, 3)
	b := batch(33, s, 5)
	p, d, _, want := gradientOf(t, "Random", s, b)
	_, _, _, other := gradientOf(t, "Random", s, b)
	if !slices.Equal(other, want) {
		t.Error("the gradient differs in another process")
	}
	b.Draws.Stream++
	if _, err := p.Gradient(d.Start, b, other); err != nil || slices.Equal(other, want) {
		t.Errorf("the next training step draws the same numbers, %v", err)
	}
	b.Draws.Stream--
	if _, err := p.Gradient(d.Start, b, other); err != nil || !slices.Equal(other, want) {
		t.Errorf("a repeated training step draws other numbers, %v", err)
	}
}
