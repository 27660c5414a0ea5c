package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// Data frames keep their types, and robust scaling agrees with NumPy and onnxruntime. The script has the assertions.
func TestPythonDataFramesKeepTheirTypes(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "onnxruntime", "pandas", "polars", "pyarrow")
	c := pooledCluster(t)
	root := absPath(t, "..", "..")
	program := exec.CommandContext(t.Context(), interpreter, filepath.Join(root, "test", "e2e", "testdata", "typed_frames.py"), c.binary)
	program.Dir = t.TempDir()
	program.Env = append(c.environment, "TMPDIR="+t.TempDir(), "PYTHONPATH="+filepath.Join(root, "python"), "PYTHONDONTWRITEBYTECODE=1")
	if out, err := program.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
