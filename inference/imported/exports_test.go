package imported

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/test/python"
)

// Models exported by scikit-learn, XGBoost, LightGBM and PyTorch must predict the same as in onnxruntime. The soak
// adds models from PyTorch's slow default exporter.
func TestPythonExportsMatchONNXRuntime(t *testing.T) {
	interpreter := python.With(t, "onnxruntime", "skl2onnx", "onnxmltools", "xgboost", "lightgbm", "torch", "onnxscript")
	t.Setenv("WEIR_PYTHON", interpreter)
	directory, size := t.TempDir(), soak.Size("quick", "all")
	export := exec.CommandContext(t.Context(), interpreter, "testdata/exports.py", directory, size)
	export.Env = append(os.Environ(), "OMP_NUM_THREADS=1")
	if output, err := export.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	counts := map[string]int{"native": 0, "fallback": 0, "wrong": 0, "error": 0}
	for _, path := range glob.In(directory, "*.onnx") {
		name := strings.TrimSuffix(filepath.Base(path), ".onnx")
		outcome, err := predictExport(t, path)
		counts[outcome]++
		if outcome == "fallback" && !strings.HasPrefix(name, "lightgbm") { // LightGBM models must not need Python.
			t.Logf("%s: fallback: %v", name, err)
		} else if err != nil {
			t.Errorf("%s: %s: %v", name, outcome, err)
		}
	}
	t.Log(counts)
	if counts["native"] < 65 {
		t.Error("too few models run in the built-in runtime")
	}
}

// predictExport runs a model and returns the outcome, with a reason unless the outcome is "native".
func predictExport(t *testing.T, path string) (outcome string, reason error) {
	var want struct{ Inputs, Outputs []protocol.Tensor }
	content, err := os.ReadFile(strings.TrimSuffix(path, ".onnx") + ".json")
	if err == nil {
		err = json.Unmarshal(content, &want)
	}
	if err != nil {
		t.Fatal(err)
	}
	found, err := Inspect(t.Context(), path, "")
	if err != nil {
		return "error", err
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	m, err := Load(t.Context(), Config{Store: store}, register(t, store, found))
	if err != nil {
		return "error", err
	}
	defer m.Close()
	got, err := m.Run(t.Context(), want.Inputs)
	if err != nil {
		return "error", err
	}
	for i := range want.Outputs {
		if err := compareTensors(got[i], want.Outputs[i]); err != nil {
			return "wrong", fmt.Errorf("output %d: %w", i, err)
		}
	}
	if found.Description.Runtime == foreign.ONNXRuntime {
		return "fallback", found.Fallback
	}
	return "native", nil
}

// compareTensors compares floats with a tolerance of 1e-5, relative for magnitudes above 1, and other values exactly.
func compareTensors(got, want protocol.Tensor) error {
	if got.Datatype != want.Datatype || !slices.Equal(got.Shape, want.Shape) {
		return fmt.Errorf("got %s%v, want %s%v", got.Datatype, got.Shape, want.Datatype, want.Shape)
	}
	if bytes.Equal(got.Data, want.Data) {
		return nil
	}
	if !strings.HasPrefix(want.Datatype, "FP") {
		return fmt.Errorf("got the bytes %x, want %x", got.Data, want.Data)
	}
	for i := 0; i < len(want.Data); i += elementSize(want.Datatype) {
		x, y := floatAt(got, i), floatAt(want, i)
		if x != y && !(math.Abs(x-y) <= 1e-5*max(1, math.Abs(y))) {
			return fmt.Errorf("got %v, want %v", x, y)
		}
	}
	return nil
}
