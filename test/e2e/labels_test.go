package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// Label leakage and timestamps with a time zone produce warnings, and predicted classes keep their types. The script
// has the assertions.
func TestPythonLabelsAndZones(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "pandas")
	c := pooledCluster(t)
	root := absPath(t, "..", "..")
	program := exec.CommandContext(t.Context(), interpreter, filepath.Join(root, "test", "e2e", "testdata", "labels_and_zones.py"))
	program.Dir = t.TempDir()
	program.Env = append(c.environment, "TMPDIR="+t.TempDir(), "PYTHONPATH="+filepath.Join(root, "python"), "PYTHONDONTWRITEBYTECODE=1")
	if out, err := program.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
