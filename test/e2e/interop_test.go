package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// Unmodified third-party libraries read the models, tables and curves that Weir writes, and agree with Weir's
// predictions.
func TestPythonLibrariesReadWhatWeirWrites(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "onnxruntime", "pandas", "pyarrow", "safetensors", "tensorboard")
	c := pooledCluster(t)
	root := absPath(t, "..", "..")
	program := exec.CommandContext(t.Context(), interpreter, filepath.Join(root, "test", "e2e", "testdata", "readers.py"), c.binary)
	program.Dir = t.TempDir()
	program.Env = append(c.environment, "TMPDIR="+t.TempDir(), "PYTHONPATH="+filepath.Join(root, "python"), "PYTHONDONTWRITEBYTECODE=1")
	var stderr strings.Builder
	program.Stderr = &stderr
	out, err := program.Output()
	const want = "pyarrow ['a', 'b', 'sum', 'prediction'] True\npandas True\nonnxruntime True\nsafetensors True\ntensorboard True\n"
	if err != nil || string(out) != want {
		t.Errorf("%v\n%s%s\nwant\n%s", err, out, &stderr, want)
	}
}
