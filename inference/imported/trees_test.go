package imported

import (
	"encoding/json"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/test/python"
)

const (
	lightGBMFile = "../../model/forest/lightgbm/testdata/model.txt"
	xgboostFile  = "../../model/forest/xgboost/testdata/model"
)

// pushTrees registers and loads a model file.
func pushTrees(t *testing.T, path, runtime string, names Names) (*Found, Model) {
	t.Helper()
	found, err := Inspect(t.Context(), path, runtime)
	if err != nil {
		t.Fatal(err)
	}
	if len(found.Warnings) > 0 {
		t.Errorf("%s: %q", path, found.Warnings)
	}
	if err := found.Name(path, names); err != nil {
		t.Fatal(err)
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	m, err := Load(t.Context(), Config{Store: store}, register(t, store, found))
	if err != nil {
		t.Fatal(err)
	}
	return found, m
}

// columnTensors converts columns of text, in which "" is missing, to a model's inputs.
func columnTensors(t *testing.T, s *model.Signature, columns [][]string) (inputs []protocol.Tensor) {
	t.Helper()
	for i, p := range s.Inputs {
		input := protocol.Tensor{Datatype: p.Datatype, Shape: []int64{int64(len(columns[i]))}}
		for _, text := range columns[i] {
			if text == "" && p.Datatype != model.DatatypeText {
				text = "NaN"
			}
			if err := input.AppendString(text); err != nil {
				t.Fatal(err)
			}
		}
		inputs = append(inputs, input)
	}
	return inputs
}

func TestTreeFilesAreServedWithNamedColumns(t *testing.T) {
	for path, stored := range map[string]string{lightGBMFile: "lightgbm.txt", xgboostFile + ".json": "xgboost.json", xgboostFile + ".ubj": "xgboost.ubj"} {
		found, m := pushTrees(t, path, "", Names{Columns: []string{"years", "town", "shop"}, Classes: []string{"no", "yes"}})
		if d := found.Description; d.Runtime != foreign.Trees || d.Format != 6 || found.Paths[stored] != path {
			t.Errorf("%s: got runtime %s, format %d and files %v", path, d.Runtime, d.Format, found.Paths)
		}
		// The label was yes in Oslo, and for shop 20.
		outputs, err := m.Run(t.Context(), columnTensors(t, m.Signature(), [][]string{
			{"", "30", "30", "30", "30"}, {"Oslo", "Rome", "Rome", "", "Atlantis"}, {"10", "10", "20.0", "10", "10"},
		}))
		if err != nil {
			t.Fatal(err)
		}
		labels, probabilities := outputs[0].Values(), outputs[1].Values()
		if got := []string{labels.Text(0), labels.Text(1), labels.Text(2)}; !slices.Equal(got, []string{"yes", "no", "yes"}) {
			t.Errorf("%s: got labels %v", path, got)
		}
		if missing, unseen := probabilities.JSON(3), probabilities.JSON(4); missing != unseen {
			t.Errorf("%s: got %s for a missing category, but %s for an unseen one", path, missing, unseen)
		}
	}
}

func TestColumnNamesDoNotCollideInONNX(t *testing.T) {
	_, m := pushTrees(t, lightGBMFile, "", Names{})
	export := func(name string) ([]byte, error) {
		s := *m.Signature()
		s.Inputs = slices.Clone(s.Inputs)
		s.Inputs[0].Name = name
		return onnx.WriteTrees(m.(*trees).predictor.Forest(), &s)
	}
	if _, err := export(model.LabelOutput); err == nil || !strings.Contains(err.Error(), "rename the column") {
		t.Errorf("a column with the name of an output: got %v", err)
	}
	content, err := export("value1") // the name of the first intermediate value
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "model.onnx")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	pushTrees(t, path, foreign.ONNX, Names{})
}

func TestTreeFilesThatAreRejected(t *testing.T) {
	content, err := os.ReadFile(lightGBMFile)
	if err != nil {
		t.Fatal(err)
	}
	write := func(content string) string {
		path := filepath.Join(t.TempDir(), "model.txt")
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for _, c := range []struct{ path, runtime, want string }{
		{write(string(content[:len(content)/2])), "", "model.txt: the LightGBM model is damaged or truncated"},
		{write(edit.First(string(content), "=age city", "=age age")), "", `"age" is empty or appears twice`},
		{write(`{"name": "tree", "tree_info": []}`), "", "save_model (not dump_model)"},
		{filepath.Dir(xgboostFile), "", "several LightGBM or XGBoost models"},
		{lightGBMFile, foreign.ONNXRuntime, "use runtime trees"},
		{models + "scikit-forest.onnx", foreign.Trees, "needs a file written by save_model"},
	} {
		if _, err := Inspect(t.Context(), c.path, c.runtime); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want an error that contains %q", err, c.want)
		}
	}

	// Without its last line, the file has codes but no names. A name must not pass for an unseen category.
	withoutNames, _, _ := strings.Cut(string(content), "pandas_categorical")
	_, m := pushTrees(t, write(withoutNames), "", Names{Columns: []string{"years", "town", "shop"}})
	_, err = m.Run(t.Context(), columnTensors(t, m.Signature(), [][]string{{"1", "1"}, {"2", "Oslo"}, {"NA", "0"}}))
	if err == nil || !strings.Contains(err.Error(), `input "town", record 2: "Oslo" is not an integer`) {
		t.Errorf("got %v", err)
	}
}

// The predictions and SHAP values of LightGBM and XGBoost files must match the libraries' on inputs at the thresholds,
// and so must the predictions of their ONNX exports, in Weir and in onnxruntime. The soak runs all 53 models.
func TestPythonTreesMatchTheirLibraries(t *testing.T) {
	interpreter := python.With(t, "lightgbm", "xgboost", "pandas", "sklearn", "onnxruntime")
	directory, size, wantModels := t.TempDir(), "quick", 4
	if soak.Enabled() {
		size, wantModels = "all", 53
	}
	script := func(args ...string) {
		cmd := exec.CommandContext(t.Context(), interpreter, append([]string{"testdata/trees.py"}, args...)...)
		cmd.Env = append(os.Environ(), "OMP_NUM_THREADS=1")
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
	}
	script("train", directory, size)
	cases := glob.In(directory, "*.json")
	if len(cases) != wantModels {
		t.Errorf("got %d models, want %d", len(cases), wantModels)
	}
	for _, path := range cases {
		path = strings.TrimSuffix(path, ".json")
		t.Run(filepath.Base(path), func(t *testing.T) { compareTrees(t, path) })
	}
	script("onnx", directory)
}

// compareTrees checks the model in the directory path against path.json, and exports it to path.onnx.
func compareTrees(t *testing.T, path string) {
	var want struct {
		Columns                    [][]string
		Predictions, Contributions [][]float64
	}
	content, err := os.ReadFile(path + ".json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(content, &want); err != nil {
		t.Fatal(err)
	}
	checkPredictions := func(subject string, m Model) {
		outputs, err := m.Run(t.Context(), columnTensors(t, m.Signature(), want.Columns))
		if err != nil {
			t.Fatal(err)
		}
		values, err := floatsOf(outputs[len(outputs)-1])
		if err != nil {
			t.Fatal(err)
		}
		var got [][]float64
		for row := range slices.Chunk(values, len(values)/len(want.Predictions)) {
			got = append(got, row[len(row)-len(want.Predictions[0]):]) // The libraries omit the first of two classes.
		}
		checkClose(t, subject, got, want.Predictions)
	}

	_, m := pushTrees(t, path, "", Names{})
	checkPredictions("predictions", m)
	contributions, err := m.(Explainer).Explain(t.Context(), columnTensors(t, m.Signature(), want.Columns))
	if err != nil {
		t.Fatal(err)
	}
	checkClose(t, "SHAP values", contributions, want.Contributions)

	exported, err := onnx.WriteTrees(m.(*trees).predictor.Forest(), m.Signature())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path+".onnx", exported, 0o600); err != nil {
		t.Fatal(err)
	}
	_, m = pushTrees(t, path+".onnx", foreign.ONNX, Names{})
	checkPredictions("ONNX predictions", m)
}

// checkClose requires an error of at most 1e-5 of the largest expected magnitude. XGBoost adds in float32.
func checkClose(t *testing.T, subject string, got, want [][]float64) {
	t.Helper()
	a, b := slices.Concat(got...), slices.Concat(want...)
	if len(a) != len(b) {
		t.Fatalf("%s: got %d values, want %d", subject, len(a), len(b))
	}
	var scale, worst float64
	for i := range b {
		scale, worst = max(scale, math.Abs(b[i])), max(worst, math.Abs(a[i]-b[i]))
	}
	t.Logf("%s: relative error %.1e", subject, worst/scale)
	if !(worst <= 1e-5*scale) {
		t.Errorf("%s differ by %g at a scale of %g", subject, worst, scale)
	}
}
