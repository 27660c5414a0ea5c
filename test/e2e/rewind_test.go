package e2e

import (
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonRewindExampleRecoversFromItsRecord(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.With(t, "torch")
	spec := absPath(t, "..", "..", "examples", "rewind", "rewind.yaml")
	newPythonCluster(t, interpreter).runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "rewind.py"), spec)
}
