package python_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/internal/test/inputs"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonLightningResumesWithTheSameData(t *testing.T) {
	checkResume(t, "resume_lightning.py", "lightning")
}

func TestPythonTrainerSettingsAreExactNotedOrRefused(t *testing.T) {
	checkResume(t, "resume_trainer.py", "transformers", "accelerate")
}

func TestPythonAccelerateExampleResumesExactly(t *testing.T) {
	inputs.Declare(t, "../docs/guides")
	checkResume(t, "resume_accelerate.py", "accelerate")
}

func checkResume(t *testing.T, script string, modules ...string) {
	command := exec.CommandContext(t.Context(), python.With(t, modules...), "-W", "ignore", filepath.Join("testdata", script))
	command.Env = append(os.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1", "OMP_NUM_THREADS=1", "HF_HUB_OFFLINE=1")
	if output, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}
