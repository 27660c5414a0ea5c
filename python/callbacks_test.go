package python_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func TestPythonLightningResumesWithTheSameData(t *testing.T) {
	command := exec.CommandContext(t.Context(), python.With(t, "lightning"), "-W", "ignore", "testdata/resume_lightning.py")
	command.Env = append(os.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1", "OMP_NUM_THREADS=1")
	if output, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}
