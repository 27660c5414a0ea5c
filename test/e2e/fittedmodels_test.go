package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// Models that LightGBM, XGBoost and scikit-learn have fitted get the predictions and metrics of their library, offline
// and online. The script has the assertions.
func TestPythonFittedModelsAgreeWithTheirLibraries(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "lightgbm", "xgboost", "sklearn", "skl2onnx", "onnxruntime", "pandas", "pyarrow")
	c := newPythonCluster(t, interpreter)
	script, err := os.ReadFile(filepath.Join("testdata", "fitted_models.py"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir() // The workflow uploads the script's directory.
	if err := os.WriteFile(filepath.Join(dir, "fitted_models.py"), script, 0o600); err != nil {
		t.Fatal(err)
	}
	c.runPython(t, interpreter, dir, "fitted_models.py", c.binary, soak.Size("quick", "all"))
}

// A pipeline predicts what scikit-learn predicts, whether or not it can be converted to ONNX. The script has the assertions.
func TestPythonPipelinesPredictAsInScikitLearn(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "lightgbm", "xgboost", "sklearn", "skl2onnx", "onnxruntime", "pandas")
	c := newPythonCluster(t, interpreter)
	t.Log(c.runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "pipelines.py"), "lightgbm"))
}
