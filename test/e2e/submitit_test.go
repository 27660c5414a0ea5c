package e2e

import (
	"context"
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/test/python"
)

// Unmodified submitit submits jobs through Slurm's commands, and resumes them from their checkpoints after a time limit
// and after preemption.
func TestPythonSubmitit(t *testing.T) {
	interpreter := python.With(t, "submitit")
	c := startBatchCluster(t, sessionCPUs)
	script := absPath(t, "testdata", "submitit_jobs.py")
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	client := exec.CommandContext(ctx, interpreter, script)
	client.Dir, client.Env = t.TempDir(), c.environment
	if output, err := client.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}
