package e2e

import (
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// A decision threshold determines the labels of native and imported models everywhere, and their reports equal
// scikit-learn's metrics. The script has the assertions.
func TestPythonThresholdsAndReportsFollowTheModel(t *testing.T) {
	t.Parallel()
	interpreter := python.With(t, "lightgbm", "sklearn", "onnxruntime", "pandas", "pyarrow")
	c := newPythonCluster(t, interpreter)
	c.runPython(t, interpreter, t.TempDir(), absPath(t, "testdata", "thresholds.py"), c.binary)
}
