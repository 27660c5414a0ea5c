package imported

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonCoupledModelsGetWholeRequests(t *testing.T) {
	interpreter, directory := python.With(t, "onnxruntime", "onnx", "torch", "safetensors"), t.TempDir()
	t.Setenv("WEIR_PYTHON", interpreter)
	if output, err := exec.CommandContext(t.Context(), interpreter, "testdata/coupled.py", directory).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	for _, c := range []struct{ name, runtime string }{
		{"lstm.onnx", ""},
		{"softmax.onnx", ""},
		{"centered.onnx", ""},
		{"lagged.onnx", ""},
		{"lstm-fixed.onnx", ""},
		{"lstm.onnx", foreign.ONNXRuntime},
		{"lstm-fixed.onnx", foreign.ONNXRuntime},
		{"torch", ""},
	} {
		t.Run(c.name+" "+c.runtime, func(t *testing.T) {
			path := filepath.Join(directory, c.name)
			var want struct{ Inputs, Outputs []protocol.Tensor }
			content, err := os.ReadFile(path + ".json")
			if err != nil || json.Unmarshal(content, &want) != nil {
				t.Fatalf("%s: %v", content, err)
			}
			found, err := Inspect(t.Context(), path, c.runtime)
			if err != nil {
				t.Fatal(err)
			}
			m := load(t, found, nil)
			if !found.Coupled || CanMerge(m) {
				t.Errorf("coupled: %t, requests can be merged: %t", found.Coupled, CanMerge(m))
			}
			got, err := m.Run(t.Context(), want.Inputs)
			if err == nil {
				err = compareTensors(got[0], want.Outputs[0])
			}
			if err != nil {
				t.Error(err)
			}
			_, err = m.Run(t.Context(), recordAt(want.Inputs, 0))
			if fixed := strings.Contains(c.name, "fixed"); fixed != (err != nil) || (fixed && !strings.Contains(err.Error(), "must have size 5")) {
				t.Errorf("one record: %v", err)
			}
		})
	}
}
