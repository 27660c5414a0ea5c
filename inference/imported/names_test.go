package imported

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

var fourColumns = []string{"a", "b", "c", "d"}

// The record and its probabilities are from scikit-softmax.json, which onnxruntime computed.
func TestNamedModelHasTheInterfaceOfANativeOne(t *testing.T) {
	content, err := os.ReadFile(models + "scikit-softmax.onnx")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, content := range map[string][]byte{"m.onnx": content, NamesFile: []byte(`{"label": "old", "classes": ["x", "y", "z"]}`)} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	found, err := Inspect(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := found.Name(dir, Names{Columns: fourColumns, Label: "kind"}); err != nil {
		t.Fatal(err)
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	version := register(t, store, found)
	if d, err := foreign.Read(t.Context(), store, version.GetPrefix()); err != nil || d.Format != 6 || d.Signature.Label != "kind" {
		t.Fatalf("description %+v, %v; want format 6 and the label kind", d, err)
	}
	m, err := Load(t.Context(), Config{Store: store}, version)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	const first, second = "1.1940252, 2.6582766, -0.39679593, -0.87710327", "-0.66879714, -0.19663511, 0.42303887, 0.50068885"
	tensor := `{"inputs": [{"name": %q, "datatype": "FP64", "shape": [2, 4], "data": [` + first + "," + second + `]}]}`
	for name, request := range map[string]protocol.Request{
		"the file's matrix": {Path: protocol.PathInfer, Body: fmt.Appendf(nil, tensor, "X")},
		"features":          {Path: protocol.PathInfer, Body: fmt.Appendf(nil, tensor, model.FeaturesInput)},
		"rows":              {Path: protocol.PathPredictV1, Body: []byte(`{"instances": [[` + first + "],[" + second + `]]}`)},
		"named records": {Path: protocol.PathPredictV1, Body: []byte(`{"instances": [
			{"d": -0.87710327, "c": -0.39679593, "b": 2.6582766, "a": 1.1940252},
			{"a": -0.66879714, "b": -0.19663511, "c": 0.42303887, "d": 0.50068885}]}`)},
	} {
		var q protocol.Query
		request.Header.JSONBytes = -1
		if err := protocol.New(m.Signature(), nil).Decode(&request, 1<<20, &q); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		outputs, err := m.Run(t.Context(), q.Tensors)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		probabilities, _ := floatsOf(outputs[1])
		got := fmt.Sprintf("%s %s %.4f", outputs[0].Values().Text(0), outputs[0].Values().Text(1), probabilities)
		if want := "z x [0.0000 0.0123 0.9877 0.7293 0.2705 0.0001]"; got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestContradictoryNamesAreRefused(t *testing.T) {
	for _, c := range []struct {
		file  string
		names Names
		want  string
	}{
		{"scikit-softmax", Names{Columns: fourColumns[:3]}, "4 values per record, but there are 3 names"},
		{"scikit-softmax", Names{Columns: []string{"a", "b", "c", "a"}}, "listed twice"},
		{"scikit-softmax", Names{Columns: fourColumns, Label: "d"}, "is an input"},
		{"scikit-softmax", Names{Classes: []string{"no", "yes"}}, "3 classes, but there are 2 names"},
		{"scikit-softmax", Names{Classes: []string{"b", "a", "c"}}, "use the model's order"},
		{"scikit-columns", Names{Columns: []string{"income", "age", "town"}}, "use the model's order"},
		{"torch-mlp", Names{Label: "y"}, "names no classes"},
		{"torch-mlp", Names{Classes: []string{"x", "y", "z"}}, "scores instead of probabilities"},
	} {
		path := models + c.file + ".onnx"
		found, err := Inspect(t.Context(), path, "")
		if err != nil {
			t.Fatal(err)
		}
		if err := found.Name(path, c.names); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %+v: got %v, want an error with %q", c.file, c.names, err, c.want)
		}
	}
}

// The file has the classes 0 and 1 and a matrix input, so only the names beside it tell what they mean.
func TestStoredNamesCannotBeReordered(t *testing.T) {
	content, err := os.ReadFile(models + "scikit-forest.onnx")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, content := range map[string][]byte{"m.onnx": content, NamesFile: []byte(`{"columns": ["a", "b", "c", "d"], "classes": ["fraud", "ok"]}`)} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		names     Names
		isRefused bool
	}{
		{Names{Classes: []string{"ok", "fraud"}}, true},
		{Names{Classes: []string{"OK", "Fraud"}}, true},
		{Names{Classes: []string{"ok", "scam"}}, true},
		{Names{Columns: []string{"b", "a", "c", "d"}}, true},
		{Names{Classes: []string{"fraud", "ok"}, Columns: fourColumns}, false},
		{Names{Classes: []string{"scam", "OK"}}, false},
		{Names{Classes: []string{"1", "2"}}, false},
	} {
		found, err := Inspect(t.Context(), dir, "")
		if err != nil {
			t.Fatal(err)
		}
		if err := found.Name(dir, c.names); (err != nil) != c.isRefused || (err != nil && !strings.Contains(err.Error(), "use the model's order")) {
			t.Errorf("%+v: got %v, want a refusal: %t", c.names, err, c.isRefused)
		}
	}
}

func TestOutputsAreRecognized(t *testing.T) {
	float := func(name string, shape ...int64) model.Port {
		return model.Port{Name: name, Datatype: "FP64", Shape: shape}
	}
	label := model.Port{Name: "label", Datatype: "INT64"}
	for _, c := range []struct {
		name    string
		ports   []model.Port
		classes []string
		values  [][]float64
		want    string
	}{
		{"a number", []model.Port{float("y", 1)}, nil, [][]float64{{7}}, "[7] []"},
		{"one probability", []model.Port{float("p")}, []string{"0", "1"}, [][]float64{{0.75}}, "[0.25 0.75] [1]"},
		{"the model's label wins", []model.Port{label, float("p", 2)}, []string{"3", "5"}, [][]float64{{3}, {0.4, 0.6}}, "[0.4 0.6] [0]"},
		{"a conventional name", []model.Port{float("hidden", 2), float("prediction")}, nil, [][]float64{{1, 2}, {3}}, "[3] []"},
		{"two numbers", []model.Port{float("mean"), float("deviation")}, nil, nil, "cannot identify"},
		{"only a label", []model.Port{label}, []string{"0", "1"}, nil, "cannot identify"},
		{"a label and a score", []model.Port{label, float("score")}, nil, nil, "names no classes"},
		{"too few probabilities", []model.Port{float("p", 2)}, []string{"a", "b", "c"}, nil, "one class for each probability"},
	} {
		o, err := FindOutputs(&model.Signature{Outputs: c.ports, Classes: c.classes}, len(c.classes))
		got := fmt.Sprint(err)
		if err == nil {
			tensors := make([]protocol.Tensor, len(c.ports))
			for i, p := range c.ports {
				tensors[i] = protocol.Tensor{Datatype: p.Datatype, Shape: slices.Concat([]int64{1}, p.Shape)}
				for _, x := range c.values[i] {
					if err := tensors[i].AppendNumber(x); err != nil {
						t.Fatal(err)
					}
				}
			}
			values, classes, err := o.Decode(tensors, 1)
			got = fmt.Sprint(values, classes, err)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
