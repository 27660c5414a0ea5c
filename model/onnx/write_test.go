package onnx_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/test/python"
	"gorgonia.org/tensor"
)

func layers(list ...model.Layer) model.Spec { return model.Spec{Layers: list} }

// randomPredictor returns a model with random parameters and embedding rows for most values in its vocabulary.
func randomPredictor(t *testing.T, spec model.Spec, schema model.Schema) *model.Predictor {
	t.Helper()
	schema.Edition = edition.Newest
	m, err := model.New(spec, schema)
	if err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	b := &model.Bundle{Name: "m", Spec: spec, Schema: schema, Parameters: make([]float32, m.NumParameters())}
	for i := range b.Parameters {
		b.Parameters[i] = rng.Float32() - 0.4 // Variances are overwritten below, since they must not be negative.
	}
	for _, tensor := range m.Tensors() {
		if strings.HasSuffix(tensor.Name, "/variance") {
			for i := range tensor.Size {
				b.Parameters[tensor.Offset+i] = 0.5 + rng.Float32()
			}
		}
	}
	if len(m.Tables()) > 0 {
		categories, err := schema.ParseCategories(schema.Categories)
		if err != nil {
			t.Fatal(err)
		}
		columns := model.Columns(categories)
		keys, err := model.BindCategories(categories, func(name string) (int, error) { return slices.Index(columns, name), nil })
		if err != nil {
			t.Fatal(err)
		}
		keys.UseMarkers(schema.Markers(), nil)
		var named []uint64
		for range 12 {
			fields := make([]string, len(columns))
			for i, column := range columns {
				fields[i] = schema.Vocabulary[column][rng.IntN(len(schema.Vocabulary[column]))]
			}
			if named, _, err = keys.Read(named, fields); err != nil {
				t.Fatal(err)
			}
		}
		slices.Sort(named)
		named = slices.Compact(named)
		values := make([]float32, len(named)*m.Tables()[0].Dimension)
		for i := range values {
			values[i] = rng.Float32() - 0.5
		}
		if b.Rows, err = m.NewRows(named, values); err != nil {
			t.Fatal(err)
		}
	}
	if spec.Program != nil {
		if b.Graph, err = os.ReadFile("testdata/networks/" + spec.Program.Class + ".onnx"); err != nil {
			t.Fatal(err)
		}
		if b.Network, err = onnx.OpenNetwork(b.Graph, m, b.Parameters); err != nil {
			t.Fatal(err)
		}
	}
	p, err := model.NewPredictor(b, m)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// An exported model predicts the same as the native one. Set WEIR_ONNX_FOLDER to keep the files for other runtimes.
func TestExportedModelsMatchNative(t *testing.T) {
	filler := float32(0.25)
	numbers := func(n int) []model.Feature {
		features := make([]model.Feature, n)
		for i := range features {
			features[i] = model.Feature{Name: fmt.Sprint("x", i), Offset: float32(i) / 8, Scale: 1.5}
		}
		return features
	}
	optional := []model.Feature{{Name: "a", Offset: 1, Scale: 2, Missing: &filler}, {Name: "a", Scale: 1, Indicator: true}, {Name: "b", Scale: 1}, {Name: "c", Scale: 3, Missing: &filler}, {Name: "c", Scale: 1, Indicator: true}}
	threeClasses, twoClasses := []string{"no", "perhaps", "yes"}, []string{"no", "yes"}
	words := map[string][]string{"city": {"bern", "oslo", "rome"}, "user": {"-0.5", "0", "1", "Zürich"}}
	others := []string{"", "NA", "stranger", "True", "true", "FALSE", "1.0", "1.", "-0", "0.000000", "-.50", ".5", "01", "Zu\u0308rich", "paris"}
	disabled := false
	programSpec := model.Spec{Program: &model.Program{Class: "journey", Layout: &model.Layout{
		Tensors:    []model.TensorShape{{Name: "output.bias", Shape: []int{2}}, {Name: "output.weight", Shape: []int{2, 7}}},
		Embeddings: []model.Embedding{{Name: "city", Category: "city", Dimension: 3}, {Name: "user", Category: "user", Dimension: 2}},
	}}}
	type testCase struct {
		spec   model.Spec
		schema model.Schema
	}
	cases := map[string]testCase{
		"linear":        {model.Spec{}, model.Schema{Features: numbers(3), Target: &model.Feature{Offset: 5, Scale: 0.5}}},
		"softmax":       {model.Spec{}, model.Schema{Features: numbers(3), Classes: threeClasses}},
		"missing":       {model.Spec{}, model.Schema{Features: optional, Classes: twoClasses, MissingValues: []string{"-999"}}},
		"perceptron":    {layers(model.Layer{Type: "dense", Units: 5}, model.Layer{Type: "dropout", Rate: 0.5}, model.Layer{Type: "layer_norm"}, model.Layer{Type: "dense", Units: 4, Activation: "tanh"}, model.Layer{Type: "batch_norm"}), model.Schema{Features: numbers(4), Classes: threeClasses}},
		"cross":         {layers(model.Layer{Type: "cross"}, model.Layer{Type: "cross", Rank: 2}, model.Layer{Type: "dense", Units: 4, Activation: "sigmoid"}), model.Schema{Features: numbers(4), Target: &model.Feature{Scale: 1}}},
		"image":         {model.Spec{Image: []int{6, 5, 2}, Layers: []model.Layer{{Type: "conv2d", Units: 3, Size: 2}, {Type: "batch_norm"}, {Type: "max_pool", Size: 2}, {Type: "dense", Units: 4}}}, model.Schema{Features: numbers(60), Classes: threeClasses}},
		"program":       {programSpec, model.Schema{Features: numbers(2), Categories: []string{"user", "city"}, Classes: twoClasses, Vocabulary: words}},
		"weights":       {model.Spec{}, model.Schema{Categories: []string{"city", "user", "city * user"}, Classes: threeClasses, Vocabulary: words}},
		"factorization": {model.Spec{Factors: 3}, model.Schema{Features: numbers(2), Categories: []string{"city", "user"}, Classes: twoClasses, Vocabulary: words}},
		"deep":          {model.Spec{Factors: 3, Pairs: &disabled, Layers: []model.Layer{{Type: "dense", Units: 4}}}, model.Schema{Features: numbers(2), Categories: []string{"vocabulary(city, rome, oslo)", "user"}, Classes: twoClasses, Vocabulary: words}},
	}
	cases["exact"] = testCase{model.Spec{}, model.Schema{Categories: []string{"user", "exact(user)"}, Classes: twoClasses, Vocabulary: words}}
	cases["listed"] = testCase{model.Spec{}, model.Schema{Categories: []string{"vocabulary(city, rome, paris)", "vocabulary(user, true)"}, Classes: twoClasses, Vocabulary: words}}
	for _, loss := range model.LossNames() {
		for _, schema := range []model.Schema{{Features: numbers(3), Classes: twoClasses}, {Features: numbers(3), Target: &model.Feature{Offset: 5, Scale: 0.5}}} {
			if m, err := model.New(model.Spec{Loss: loss}, schema); err == nil && m.Link().Op != "" {
				cases[loss] = testCase{model.Spec{Loss: loss}, schema}
			}
		}
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			c.schema.Label = "y"
			p := randomPredictor(t, c.spec, c.schema)
			if name == "listed" { // A split step stores no values for such columns.
				p.Bundle.Schema.Vocabulary = nil
			}
			content, err := onnx.Write(p.Bundle, p.Model)
			if err != nil {
				t.Fatal(err)
			}
			if dir := os.Getenv("WEIR_ONNX_FOLDER"); dir != "" {
				if err := os.WriteFile(filepath.Join(dir, name+".onnx"), content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			exported, err := onnx.Open(content, nil)
			if err != nil {
				t.Fatal(err)
			}
			if s, err := exported.Signature(); err != nil || !slices.Equal(s.Classes, c.schema.Classes) {
				t.Errorf("its classes are %v, %v", s, err)
			}
			const count = 200
			records := model.Records{Count: count}
			var inputs []tensor.Tensor
			rng := rand.New(rand.NewPCG(3, 4))
			if n := len(p.Numeric); n > 0 {
				for i := range count * n {
					x := 2*rng.Float32() - 1
					if f := p.Numeric[i%n]; f.Missing != nil && i%3 == 0 {
						x = []float32{float32(math.NaN()), -999}[i/3%2]
					}
					records.Features = append(records.Features, x)
				}
				inputs = append(inputs, tensor.New(tensor.WithShape(count, n), tensor.WithBacking(slices.Clone(records.Features))))
			}
			for _, column := range p.Columns {
				strs := make([]string, count)
				for i := range strs {
					strs[i] = slices.Concat(words[column], others)[rng.IntN(len(words[column])+len(others))]
				}
				records.Columns = append(records.Columns, strs)
				inputs = append(inputs, tensor.New(tensor.WithShape(count), tensor.WithBacking(slices.Clone(strs))))
			}
			outputs, err := exported.Run(inputs)
			if err != nil {
				t.Fatal(err)
			}
			if err := p.CheckNumbers(records.Features); err != nil {
				t.Fatal(err)
			}
			want := make([]float32, count*p.Model.NumOutputs())
			if err := p.Predict(t.Context(), records, want, nil); err != nil {
				t.Fatal(err)
			}
			got := outputs[len(outputs)-1].Data().([]float32)
			for i := range want {
				if math.Abs(float64(got[i]-want[i])) > 1e-5*max(1, math.Abs(float64(want[i]))) {
					t.Fatalf("value %d is %g, want %g", i, got[i], want[i])
				}
			}
			if classes := c.schema.Classes; classes != nil {
				for r, label := range outputs[0].Data().([]string) {
					if best := classes[model.Class(want[r*len(classes):(r+1)*len(classes)])]; label != best {
						t.Errorf("record %d is %s, want %s", r, label, best)
					}
				}
			}
		})
	}
}

func TestWriteRejectsUnexportableModels(t *testing.T) {
	for want, schema := range map[string]model.Schema{
		"shares embedding rows":   {Categories: []string{"city", "(home) as city"}, Vocabulary: map[string][]string{"city": {"oslo"}, "home": {"rome"}}},
		"only hashes":             {Categories: []string{"city"}},
		"term month(day) needs":   {Categories: []string{"city", "month(day)"}},
		"the term exact(city)":    {Categories: []string{"exact(city)"}},
		"needs string operations": {Categories: []string{"hash(city, 10)"}, Vocabulary: map[string][]string{"city": {"oslo"}}},
	} {
		schema.Label, schema.Classes, schema.Edition = "y", []string{"no", "yes"}, edition.Newest
		m, err := model.New(model.Spec{}, schema)
		if err != nil {
			t.Fatal(err)
		}
		rows, err := m.NewRows(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		b := &model.Bundle{Schema: schema, Parameters: make([]float32, m.NumParameters()), Rows: rows}
		if _, err := onnx.Write(b, m); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// The Python reader in docs/guides/models.md must predict the same as Weir.
func TestPythonReaderOfTheDocumentation(t *testing.T) {
	interpreter := python.With(t, "numpy", "safetensors", "xxhash")
	page, err := os.ReadFile("../../docs/guides/models.md")
	if err != nil {
		t.Fatal(err)
	}
	_, reader, _ := strings.Cut(string(page), "```python\n")
	reader, _, _ = strings.Cut(reader, "```")
	schema := model.Schema{
		Label: "y", Classes: []string{"no", "yes"}, Features: []model.Feature{{Name: "a", Offset: 1, Scale: 2}, {Name: "b", Scale: 1}},
		Categories: []string{"city", "user", "city * user"}, Vocabulary: map[string][]string{"city": {"bern", "oslo", "rome"}, "user": {"1", "2", "3", "4"}},
	}
	for _, spec := range []model.Spec{{}, {Factors: 3}, {Factors: 2, Layers: []model.Layer{{Type: "dense", Units: 4}}}} {
		p := randomPredictor(t, spec, schema)
		p.Bundle.Digest = p.Model.Digest(p.Bundle.Parameters, p.Bundle.Rows.Digest()...)
		description, weights, err := p.Bundle.Marshal()
		dir := t.TempDir()
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, model.DescriptionFile), description, 0o600), os.WriteFile(filepath.Join(dir, model.WeightsFile), weights, 0o600))
		if err != nil {
			t.Fatal(err)
		}
		output, err := exec.Command(interpreter, "-c", reader+"\nimport sys\nprint(predict(sys.argv[1], {'a': 0.5, 'b': 2, 'city': 'oslo', 'user': '3'})['yes'])", dir).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		var got float64
		if _, err := fmt.Sscan(string(output), &got); err != nil {
			t.Fatal(err)
		}
		want := make([]float32, 2)
		if err := p.Predict(t.Context(), model.Records{Count: 1, Features: []float32{0.5, 2}, Columns: [][]string{{"oslo"}, {"3"}}}, want, nil); err != nil {
			t.Fatal(err)
		}
		if math.Abs(got-float64(want[1])) > 1e-5 {
			t.Errorf("%+v: got %g, want %g", spec, got, want[1])
		}
	}
}
