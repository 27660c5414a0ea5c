package e2e

import (
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonForksMatchPyTorch(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "torch")
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "fork.py"))
}

func TestPythonReplaysAreComparedWithTheirRecords(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "torch")
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "replay.py"))
}
