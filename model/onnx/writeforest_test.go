package onnx_test

import (
	_ "embed"
	"encoding/json"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/test/python"
)

// exportedTrees is the ONNX export of trained trees, with records and their native predictions.
type exportedTrees struct {
	content  []byte
	Features []float32 // two per record; -999 is a missing value
	Cities   []string
	want     []float32
}

// exportTrees trains trees on two numbers and a category, with missing values, and exports them.
func exportTrees(t *testing.T, loss string, classes []string) (e exportedTrees) {
	t.Helper()
	cities := []string{"0", "1", "rome", "", "stranger"}
	requested := append([]string{"True", "false", "1.0"}, cities...)
	schema := model.Schema{
		Edition: edition.Newest, Label: "y", Classes: classes, Features: []model.Feature{{Name: "a", Scale: 1, KeepMissing: true}, {Name: "b", Scale: 1}},
		Categories: []string{"city"}, Vocabulary: map[string][]string{"city": cities[:3]}, MissingValues: []string{"-999"},
	}
	if classes == nil {
		schema.Target = &model.Feature{Scale: 1}
	}
	categories, err := schema.ParseCategories(schema.Categories)
	must(t, err)
	keys, err := model.BindCategories(categories, func(string) (int, error) { return 0, nil })
	must(t, err)
	keys.UseMarkers(schema.Markers(), nil)
	var rows boost.Rows
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 300 {
		a, b, city := random.Float32(), random.Float32(), random.IntN(len(cities)-1)
		label := a + b + float32(city%2)
		if classes != nil {
			label = float32(int(label) % len(classes))
		}
		if i%7 == 0 {
			a, label = float32(math.NaN()), 1
		}
		rows.Numbers, rows.Labels = append(rows.Numbers, a, b), append(rows.Labels, label)
		rows.Keys, _, err = keys.Read(rows.Keys, cities[city:city+1])
		must(t, err)
		if a != a {
			a = -999
		}
		e.Features, e.Cities = append(e.Features, a, b), append(e.Cities, requested[i%len(requested)])
	}
	params := boost.Params{Rounds: 10, LearningRate: 0.3, FeatureFraction: 1}
	result, err := boost.Train(t.Context(), boost.Config{Params: params, Loss: loss, Classes: len(classes), Numbers: 2, Categories: 1}, rows, boost.Rows{})
	must(t, err)
	encoded, err := result.Forest.MarshalBinary()
	must(t, err)
	b := &model.Bundle{Name: "trees", Spec: model.Spec{Loss: loss, Trees: &params}, Schema: schema, Digest: model.TreesDigest(encoded)}
	m, err := model.New(b.Spec, schema)
	must(t, err)
	must(t, b.TakeTrees(m, encoded))
	p, err := model.NewPredictor(b, m)
	must(t, err)
	records := model.Records{Count: len(e.Cities), Features: slices.Clone(e.Features), Columns: [][]string{e.Cities}}
	e.want = make([]float32, records.Count*m.NumOutputs())
	must(t, errors.Join(p.CheckNumbers(records.Features), p.Predict(t.Context(), records, e.want, nil)))
	e.content, err = onnx.Write(b, m)
	must(t, err)
	return e
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// compareTrees checks the predictions that run computes for each kind of label. The tolerance allows for float32 sums.
func compareTrees(t *testing.T, run func(e exportedTrees) []float32) {
	for _, c := range []struct {
		loss    string
		classes []string
	}{{"mse", nil}, {"poisson", nil}, {"", []string{"no", "yes"}}, {"", []string{"a", "b", "c"}}} {
		e := exportTrees(t, c.loss, c.classes)
		if got := run(e); !slices.EqualFunc(got, e.want, func(a, b float32) bool { return math.Abs(float64(a-b)) < 1e-5 }) {
			t.Errorf("%+v: got %v, want %v", c, got, e.want)
		}
	}
}

func TestExportedTreesMatchNative(t *testing.T) {
	compareTrees(t, func(e exportedTrees) []float32 {
		exported, err := onnx.Open(e.content, nil)
		must(t, err)
		outputs, err := exported.Run([]tensor.Tensor{
			tensor.New(tensor.WithShape(len(e.Cities), 2), tensor.WithBacking(e.Features)), tensor.New(tensor.WithShape(len(e.Cities)), tensor.WithBacking(e.Cities)),
		})
		must(t, err)
		return outputs[len(outputs)-1].Data().([]float32)
	})
}

//go:embed testdata/run_forest.py
var runForestScript string

func TestPythonRuntimeMatchesNativeTrees(t *testing.T) {
	interpreter := python.With(t, "numpy", "onnxruntime")
	compareTrees(t, func(e exportedTrees) (got []float32) {
		file := filepath.Join(t.TempDir(), "model.onnx")
		records, err := json.Marshal(e)
		must(t, errors.Join(err, os.WriteFile(file, e.content, 0o600)))
		command := exec.Command(interpreter, "-c", runForestScript, file, string(records))
		command.Stderr = os.Stderr
		output, err := command.Output()
		must(t, err)
		must(t, json.Unmarshal(output, &got))
		return got
	})
}
