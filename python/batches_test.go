package python_test

import (
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func TestPythonPipelinePredictsARecordAlikeInAnyBatch(t *testing.T) {
	const seed = "1"
	command := exec.CommandContext(t.Context(), python.With(t, "sklearn", "pandas"), "-B", "testdata/batches.py", seed, t.TempDir())
	command.Env = append(command.Environ(), "PYTHONPATH=.")
	if output, err := command.CombinedOutput(); err != nil {
		t.Fatalf("seed %s: %v\n%s", seed, err, output)
	}
}
