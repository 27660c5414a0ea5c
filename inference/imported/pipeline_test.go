package imported

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/test/python"
)

// savePipeline is a script that saves a model whose conversion cannot be verified, because there are no records.
//
//go:embed testdata/save_pipeline.py
var savePipeline string

func TestPythonPipelineRunsOnlyInTheVersionsThatFittedIt(t *testing.T) {
	interpreter, dir := python.With(t, "sklearn", "skl2onnx", "onnxruntime", "uv"), filepath.Join(t.TempDir(), "model")
	t.Setenv("WEIR_PYTHON", interpreter)
	t.Setenv(pyenv.CacheVariable, t.TempDir())
	t.Setenv("UV_OFFLINE", "1")
	save := exec.CommandContext(t.Context(), interpreter, "-B", "-c", savePipeline, dir)
	save.Dir, save.Stderr = filepath.Join("..", "..", "python"), t.Output()
	if err := save.Run(); err != nil {
		t.Fatal(err)
	}
	expect := func(requested, runtime, warning string) {
		t.Helper()
		found, err := Inspect(t.Context(), dir, requested)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(found.Warnings, "\n"); found.Description.Runtime != runtime || !strings.Contains(got, warning) {
			t.Errorf("runtime %s with the warnings %q, want %s and %q", found.Description.Runtime, got, runtime, warning)
		}
	}
	expect("", foreign.Sklearn, "cannot be verified without 100 real records")
	expect(foreign.ONNX, foreign.ONNX, "") // A coordinator inspects logged models in this way.

	manifest, err := os.ReadFile(filepath.Join(dir, pipelineFile))
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{
		pipelineFile: edit.First(string(manifest), `"scikit-learn": "`, `"scikit-learn": "0.`),
		pinsFile:     `{"format": 1, "requirements": "scikit-learn==0.0.0"}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expect("", foreign.ONNX, "predictions may be wrong")
	if _, err := Inspect(t.Context(), dir, foreign.Sklearn); err == nil || !strings.Contains(err.Error(), "scikit-learn cannot load the model") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestZeroAsMissingAppliesOnlyToXGBoost(t *testing.T) {
	for path, isValid := range map[string]bool{xgboostFile + ".json": true, lightGBMFile: false} {
		found, err := Inspect(t.Context(), path, "")
		if err != nil {
			t.Fatal(err)
		}
		if err := found.SetZeroAsMissing(new(true), "setting"); (err == nil) != isValid {
			t.Errorf("%s: got %v", path, err)
		}
	}
}
