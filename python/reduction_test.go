package python_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// weir.ordered computes the average that DistributedDataParallel computes, and the same bits for any bucket layout.
func TestPythonOrderedSumsInRankOrder(t *testing.T) {
	command := exec.Command(python.With(t, "torch"), "testdata/ordered.py", filepath.Join(t.TempDir(), "store"))
	command.Env = append(os.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1", "GLOO_SOCKET_IFNAME=lo")
	if output, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}
