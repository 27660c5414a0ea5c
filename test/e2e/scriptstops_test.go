package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

func TestPythonScriptSavesWhenItIsStopped(t *testing.T) {
	soak.Only(t)
	directory, interpreter := t.TempDir(), "WEIR_PYTHON="+python.With(t, "torch")
	c := startCluster(t, weirBinary(t), directory, interpreter)
	defer func() { c.close(t) }()
	drainDuringTraining := func(flags ...string) {
		flags = append(flags, "--reproducible", "--set", `slow.environment={"WEIR_CHECKPOINT_EVERY": "1h"}`)
		c.startRun(t, absPath(t, "testdata", "stopped", "slow.py"), flags...)
		awaitSuccess(t, func() error {
			if !strings.Contains(c.weir(t, "run", "metrics").stdout, "step_loss") {
				return errors.New("the script has not trained")
			}
			return nil
		})
		_, rows, _ := strings.Cut(c.outputOrFail(t, "node", "ls"), "\n")
		node := strings.Fields(rows)[0]
		c.outputOrFail(t, "node", "drain", node, "--deadline", "1ms")
		c.outputOrFail(t, "node", "undrain", node)
	}

	drainDuringTraining("--set", "slow.grace=3s")
	c.awaitEvent(t, 1, "set a longer 'grace'", 1)
	c.outputOrFail(t, "run", "cancel", "1")

	drainDuringTraining()
	c.awaitEvent(t, 2, "verified", 1)
	c.close(t)
	c = startCluster(t, weirBinary(t), directory, interpreter)
	c.awaitEvent(t, 2, "verified", 2)
	var run struct {
		Steps []struct {
			Checkpoint struct{ Version int }
			Notes      []string
		}
	}
	shown := c.outputOrFail(t, "run", "show", "-o", "json")
	if err := json.Unmarshal([]byte(shown), &run); err != nil || run.Steps[0].Checkpoint.Version != 2 || len(run.Steps[0].Notes) > 0 {
		t.Errorf("want a checkpoint for each stop, and no note: %v\n%s", err, shown)
	}
	t.Log(c.outputOrFail(t, "run", "show"))
}

func TestPythonScriptBenchmarkMeasuresBothSides(t *testing.T) {
	soak.Only(t)
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: needs /proc")
	}
	environment := append(os.Environ(), "WEIR_PYTHON="+python.With(t, "torch"))
	r := run(t, weirBinary(t), environment, "bench", "script", "--size", "tiny", "--runs", "1", "--interval", "1s", "--only", "fsdp/pause,speed", "-o", "json")
	var rows []struct{ Ratio float64 }
	if err := json.Unmarshal([]byte(r.stdout), &rows); r.code != 0 || err != nil || len(rows) != 2 || min(rows[0].Ratio, rows[1].Ratio) <= 0 {
		t.Fatalf("exit code %d, %v: %s%s", r.code, err, r.stdout, r.stderr)
	}
}
