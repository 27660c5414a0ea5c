package sdk_test

import (
	"encoding/json"
	"errors"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/sdk"
)

// TestMain lets the test binary double as the plugin program.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && slices.Contains([]string{"layers", "cities", "narrow", "broken", "endless"}, os.Args[1]) {
		sdk.Main(
			sdk.Model("layers", layers, settings{Units: 5}),
			sdk.Model("cities", cities, struct{}{}),
			sdk.Model("narrow", func(g *sdk.Graph, x *sdk.Value, _ struct{}) *sdk.Value { return g.Dense("a", x, 1) }, struct{}{}),
			sdk.Model("broken", func(g *sdk.Graph, x *sdk.Value, _ struct{}) *sdk.Value { return x.MatMul(g.Parameter("w", 7, 3)) }, struct{}{}),
			sdk.Model("endless", func(g *sdk.Graph, x *sdk.Value, _ struct{}) *sdk.Value {
				return g.Dense("a", x, 3).Mul(g.Number(0)).Log() // minus infinity
			}, struct{}{}),
		)
		return
	}
	os.Exit(m.Run())
}

type settings struct {
	Units int
	Drop  float32
}

// layers is equivalent to the built-in model {layers: [{type: dense, units: 5}]}.
func layers(g *sdk.Graph, x *sdk.Value, s settings) *sdk.Value {
	return g.Dense("output", g.Dropout(g.Dense("layer0", x, s.Units).Relu(), s.Drop), g.Outputs)
}

// cities embeds the last cities of a journey and the season.
func cities(g *sdk.Graph, x *sdk.Value, _ struct{}) *sdk.Value {
	journey, mask := g.Embedding("each(cities)", 3, 4)
	season, _ := g.Embedding("season", 2, 0)
	visited := journey.Mul(mask.Reshape(4, 1)).Sum(1).Reshape(3)
	return g.Dense("output", sdk.Concat(x, visited, season).Tanh(), g.Outputs)
}

var schema = model.Schema{
	Features: []model.Feature{{Name: "a", Scale: 1}, {Name: "b", Scale: 1}}, Categories: []string{"each(cities)", "season"},
	Label: "class", Classes: []string{"x", "y", "z"},
}

func start(t *testing.T, name, arguments string) *program.Program {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	p, err := program.Start(t.Context(), program.Config{
		Program: model.Program{Command: []string{self, name}, Arguments: json.RawMessage(arguments)}, Schema: schema, Seed: 7,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	return p
}

func describe(t *testing.T, p *program.Program) *program.Description {
	t.Helper()
	d, err := p.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func batch() program.Batch {
	return program.Batch{
		Arrays: model.Arrays{Rows: 3, Features: []float32{1, -2, 0.5, 3, -1, 0.25}}, Labels: []int32{0, 2, 1},
		Draws: random.Key{Seed: 3, Purpose: random.Dropout},
	}
}

func approxEqual(a, b float64) bool { return math.Abs(a-b) <= 1e-5*max(1, math.Abs(a)) }

// An SDK model has the same loss and gradient as the equivalent built-in layers.
func TestModelMatchesBuiltInLayers(t *testing.T) {
	p := start(t, "layers", `{"units": 6}`)
	d := describe(t, p)
	builtinSchema := schema
	builtinSchema.Categories = nil
	builtin, err := model.New(model.Spec{Layers: []model.Layer{{Type: "dense", Units: 6, Activation: "relu"}}}, builtinSchema)
	if err != nil {
		t.Fatal(err)
	}
	if len(d.Start) != builtin.NumParameters() || !d.Layout.Repeatable {
		t.Fatalf("described %+v, with %d values", d.Layout, len(d.Start))
	}
	b, gradient, want := batch(), make([]float32, len(d.Start)), make([]float32, len(d.Start))
	loss, err := p.Gradient(d.Start, b, gradient)
	if err != nil {
		t.Fatal(err)
	}
	if expected := builtin.Gradient(model.NewWorkspace(), d.Start, model.Batch{Rows: b.Rows, Features: b.Features, Labels: b.Labels}, want); !approxEqual(loss, expected) {
		t.Errorf("loss %g, want %g", loss, expected)
	}
	for i := range want {
		if !approxEqual(float64(gradient[i]), float64(want[i])) {
			t.Errorf("gradient %d is %g, want %g", i, gradient[i], want[i])
		}
	}
}

func TestExportedNetworkMatchesProgram(t *testing.T) {
	for _, name := range []string{"layers", "cities"} {
		p := start(t, name, "")
		d := describe(t, p)
		content, err := p.Network(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		m, err := model.New(model.Spec{Program: &model.Program{Command: []string{name}, Layout: &d.Layout}}, schema)
		if err != nil {
			t.Fatal(err)
		}
		network, err := onnx.OpenNetwork(content, m, d.Start)
		if err != nil {
			t.Fatal(err)
		}
		in := batch().Arrays
		for i, e := range d.Layout.Embeddings {
			rows := model.Embedded{Values: make([]float32, in.Rows*e.Rows()*e.Dimension)}
			for j := range rows.Values {
				rows.Values[j] = float32(math.Sin(float64(i + j)))
			}
			if e.Length > 0 {
				rows.Mask = slices.Repeat([]float32{0, 1, 1, 1}, in.Rows)
			}
			in.Embedded = append(in.Embedded, rows)
		}
		got, want := make([]float32, 9), make([]float32, 9)
		if err := errors.Join(network.Outputs(in, got), p.Outputs(d.Start, in, want)); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(got, want) || want[0] == want[3] {
			t.Errorf("%s: the ONNX network returned %v, the program %v", name, got, want)
		}
	}
}

// Embedding gradients must match finite differences.
func TestEmbeddingsHaveGradients(t *testing.T) {
	p := start(t, "cities", "")
	d := describe(t, p)
	b := batch()
	for _, e := range d.Layout.Embeddings {
		values := make([]float32, b.Rows*e.Rows()*e.Dimension)
		random.Uniform(values, random.Key{Seed: 5}, 0)
		rows := model.Embedded{Values: values}
		if e.Length > 0 {
			rows.Mask = slices.Repeat([]float32{0, 0, 1, 1}, b.Rows)
		}
		b.Embedded, b.EmbeddedGradients = append(b.Embedded, rows), append(b.EmbeddedGradients, make([]float32, len(values)))
	}
	gradient := make([]float32, len(d.Start))
	if _, err := p.Gradient(d.Start, b, gradient); err != nil {
		t.Fatal(err)
	}
	for e, values := range b.Embedded {
		found := slices.Clone(b.EmbeddedGradients[e])
		for i := range values.Values {
			const step = 1e-2
			at := values.Values[i]
			difference := 0.0
			for _, sign := range []float32{1, -1} {
				values.Values[i] = at + sign*step
				loss, err := p.Gradient(d.Start, b, gradient)
				if err != nil {
					t.Fatal(err)
				}
				difference += float64(sign) * loss / (2 * step)
			}
			values.Values[i] = at
			if math.Abs(difference-float64(found[i])) > 1e-3 {
				t.Errorf("embedding %d, value %d: got gradient %g, want %g by finite differences", e, i, found[i], difference)
			}
		}
	}
}

func TestModelErrorsAreReported(t *testing.T) {
	for _, c := range []struct{ name, arguments, want string }{
		{"layers", `{"unit": 6}`, `unknown field "unit"`},
		{"narrow", "", "shape (2, 1) for 2 records, expected 3 values per record"},
		{"broken", "", "incompatible shapes [2 2] and [7 3]"},
	} {
		p := start(t, c.name, c.arguments)
		_, err := p.Describe(t.Context())
		if fault := new(program.Fault); !errors.As(err, &fault) || !strings.Contains(fault.Message, c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}

// JSON cannot represent NaN or infinity, but such a loss must reach the training job, which decides how to handle it.
func TestNonFiniteLossIsReturned(t *testing.T) {
	p := start(t, "endless", "")
	d := describe(t, p)
	loss, err := p.Gradient(d.Start, batch(), make([]float32, len(d.Start)))
	if err != nil || (!math.IsNaN(loss) && !math.IsInf(loss, 0)) {
		t.Errorf("the loss is %g, %v", loss, err)
	}
}

func TestDropoutIsDeterministic(t *testing.T) {
	p := start(t, "layers", `{"drop": 0.5}`)
	d := describe(t, p)
	b := batch()
	lossFor := func(seed uint64) float64 {
		b.Draws.Seed = seed
		loss, err := p.Gradient(d.Start, b, make([]float32, len(d.Start)))
		if err != nil {
			t.Fatal(err)
		}
		return loss
	}
	if lossFor(1) != lossFor(1) || lossFor(1) == lossFor(2) {
		t.Error("dropout must be identical for equal seeds and differ for different seeds")
	}
}
