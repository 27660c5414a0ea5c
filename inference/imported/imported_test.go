package imported

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/test/python"
)

const models = "../../model/onnx/testdata/"

// register uploads and registers an inspected model, as the client and the leader do.
func register(t *testing.T, store blob.Store, found *Found) *weirv1.ServedVersion {
	t.Helper()
	found.Description.Files = make(map[string]cas.File)
	for name, path := range found.Paths {
		file, err := cas.New(store).PutFile(t.Context(), path)
		if err != nil {
			t.Fatal(err)
		}
		found.Description.Files[name] = file
	}
	exported, err := foreign.Register(t.Context(), store, "m", &found.Description)
	if err != nil {
		t.Fatal(err)
	}
	return &weirv1.ServedVersion{Prefix: exported.Prefix, Digest: exported.Digest, Runtime: exported.Runtime}
}

func TestRegisteredModelsPredict(t *testing.T) {
	for name, want := range map[string]struct {
		records int
		inputs  string
	}{
		"torch-mlp":                {0, "input FP32[6]"},
		"torch-convolution":        {0, "input FP32[1 12 12]"},
		"torch-transformer-traced": {1, "input.1 INT64[5]"}, // The batch size is baked into its shapes.
		"scikit-forest":            {0, "X FP32[4]"},
		"scikit-columns":           {0, "age FP32[], income FP32[], city BYTES[]"},
	} {
		t.Run(name, func(t *testing.T) {
			found, err := Inspect(t.Context(), models+name+".onnx", "")
			if err != nil {
				t.Fatal(err)
			}
			var inputs []string
			for _, p := range found.Description.Signature.Inputs {
				inputs = append(inputs, fmt.Sprint(p.Name, " ", p.Datatype, p.Shape))
			}
			if got := strings.Join(inputs, ", "); found.Description.Records != want.records || got != want.inputs {
				t.Errorf("got batch size %d and inputs %s, want %d and %s", found.Description.Records, got, want.records, want.inputs)
			}
			store, err := blob.Open(t.Context(), "mem://")
			if err != nil {
				t.Fatal(err)
			}
			m, err := Load(t.Context(), Config{Store: store}, register(t, store, found))
			if err != nil {
				t.Fatal(err)
			}
			if found.Coupled || !CanMerge(m) {
				t.Error("its records are independent, but requests are not merged")
			}
			const records = 5
			batch, err := syntheticInputs(m.Signature(), records, probe{dynamicSize: 16})
			if err != nil {
				t.Fatal(err)
			}
			all, err := m.Run(t.Context(), batch)
			if err != nil {
				t.Fatal(err)
			}
			// Batching must not change any record's prediction.
			for r := range records {
				single := make([]protocol.Tensor, len(batch))
				for i := range batch {
					if single[i], batch[i], err = splitRecords(batch[i], 1); err != nil {
						t.Fatal(err)
					}
				}
				responses, err := m.Run(t.Context(), single)
				if err != nil {
					t.Fatal(err)
				}
				for i := range responses {
					var own protocol.Tensor
					if own, all[i], err = splitRecords(all[i], 1); err != nil || !approxEqual(own, responses[i]) {
						t.Errorf("record %d, output %d: %v together, %v alone (%v)", r, i, own, responses[i], err)
					}
				}
			}
			if err := m.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestInspectErrorsSuggestFixes(t *testing.T) {
	dir := t.TempDir()
	write := func(name, content string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	content, err := os.ReadFile(models + "torch-transformer.onnx")
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		write("last.pt", "x"):                     "export the model to ONNX",
		write("notes.txt", "x"):                   "unknown model format",
		write("broken.onnx", "x"):                 "not an ONNX model",
		write("no-weights.onnx", string(content)): "cannot read its external weights file",
		write("other.onnx.data", "shr"):           "contains only the weights",
		dir:                                       "has 2 .onnx files",
	} {
		if _, err := Inspect(t.Context(), path, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", filepath.Base(path), err, want)
		}
	}
}

func TestPythonRuntimes(t *testing.T) {
	t.Setenv("WEIR_PYTHON", python.With(t, "onnxruntime"))
	for _, name := range []string{"torch-mlp", "scikit-columns"} {
		native, err := Inspect(t.Context(), models+name+".onnx", foreign.ONNX)
		if err != nil {
			t.Fatal(err)
		}
		other, err := Inspect(t.Context(), models+name+".onnx", foreign.ONNXRuntime)
		if err != nil {
			t.Fatal(err)
		}
		if d := native.Description.Signature.Difference(other.Description.Signature); d != "" && !strings.HasPrefix(d, "class") {
			t.Errorf("%s: %s", name, d)
		}
	}
}

// A model directory is often a Git checkout, or has been imported by Python.
func TestListFilesSkipsHiddenDirectoriesAndBytecode(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{".git/HEAD": {}, "__pycache__/net.pyc": {}, "layers/net.py": {}, "weights": {}}); err != nil {
		t.Fatal(err)
	}
	if paths, err := listFiles(dir); err != nil || len(paths) != 2 || paths["layers/net.py"] == "" || paths["weights"] == "" {
		t.Errorf("got %v, %v; want layers/net.py and weights", paths, err)
	}
}
