package python_test

import (
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func TestPythonLossesMaskMissingLabelsAndApplyWeightsOnce(t *testing.T) {
	command := exec.CommandContext(t.Context(), python.With(t, "torch"), "testdata/batch_loss.py")
	command.Env = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
