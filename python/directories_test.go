package python_test

import (
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func TestPythonTableDirectoryIsReadCompletelyOrRejected(t *testing.T) {
	interpreter := python.With(t, "deltalake", "pandas", "pyarrow")
	command := exec.CommandContext(t.Context(), interpreter, "testdata/table_directories.py", t.TempDir())
	command.Env = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
