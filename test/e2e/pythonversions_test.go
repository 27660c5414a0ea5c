package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// The soak runs this test with each set of versions that test/python/install-versions installs.
func TestPythonTutorialsOnOtherVersions(t *testing.T) {
	soak.Only(t)
	interpreter := python.With(t, "torch", "numpy", "pandas", "nbclient", "ipykernel")
	t.Setenv("PATH", filepath.Dir(interpreter)+string(os.PathListSeparator)+os.Getenv("PATH"))
	c := newPythonCluster(t, interpreter)
	t.Log(c.runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "print_versions.py")))

	t.Run("CSV tutorial", func(t *testing.T) { followTutorial(t, "tutorial-csv.md", c) })
	t.Run("PyTorch tutorial", func(t *testing.T) { followTutorial(t, "tutorial-pytorch.md", c) })
	t.Run("Python guide", func(t *testing.T) { followPythonGuide(t, interpreter, c) })
	t.Run("ONNX graph", func(t *testing.T) {
		dir := t.TempDir()
		c.runPython(t, interpreter, dir, "-B", absPath(t, "testdata", "linear", "linear.py"))
		pulled := filepath.Join(dir, "pulled")
		r := c.weir(t, "model", "pull", "linear", pulled, "--format", "onnx")
		if _, err := os.Stat(filepath.Join(pulled, "model.onnx")); err != nil {
			t.Errorf("%v\n%s%s", err, r.stdout, r.stderr)
		}
	})
}
