package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-ml/weir/test/python"
)

// loopsSpec has a command that resumes from its checkpoints, and a custom training loop.
const loopsSpec = `
apiVersion: weir/v1
kind: Workflow
name: loops
inputs: {marks: {type: string, default: ""}}
steps:
  count:
    operator: command
    restarts: 1
    with: {command: [python3, count.py], environment: {MARKS: "${inputs.marks}"}}
  learn:
    operator: replicate
    after: [count]
    with: {command: [python3, learn.py], replicas: 3, environment: {MARKS: "${inputs.marks}"}}
outputs: {sum: "${steps.count.sum}", digest: "${steps.learn.digest}", error: "${steps.learn.error}"}
`

// countingScript kills itself more often than its restart limit allows, which is tolerated because it saves a
// checkpoint each time.
const countingScript = `
import os, signal
import weir

checkpoint = weir.checkpoint()
state = checkpoint.load({"step": 0, "sum": 0})
while state["step"] < 50:
    state["step"] += 1
    state["sum"] += state["step"]
    checkpoint.save(state)
    if os.environ["MARKS"] and state["step"] % 10 == 0:
        os.kill(os.getpid(), signal.SIGKILL)
weir.output(sum=state["sum"])
`

// learnScript kills itself once, then kills its worker, and then waits until the test has killed the parameter servers.
const learnScript = `
import os, signal, time
from pathlib import Path
import numpy as np
import weir

def first(mark):
    """Reports whether this is the first call with this mark, in any process."""
    try:
        (Path(os.environ["MARKS"]) / mark).touch(exist_ok=False)
    except FileExistsError:
        return False
    return True

store = weir.kv()
store.init("weights", np.zeros(4))
store.set_optimizer("adam", rate=0.05)
target = np.array([1, -1, 0.5, 0])
for step in store.steps(300):
    if os.environ["MARKS"] and store.rank == 1:
        if step == 50 and first("script"):
            os.kill(os.getpid(), signal.SIGKILL)
        if step == 100 and first("worker"):
            os.kill(os.getppid(), signal.SIGKILL)
        if step == 150 and first("server"):
            while not (Path(os.environ["MARKS"]) / "killed").exists():
                time.sleep(0.01)
    x = np.random.default_rng(step * store.num_workers + store.rank).normal(size=(32, 4))
    store.push("weights", x.T @ (x @ (store.pull("weights") - target)) / 32)
if store.rank == 0:
    weir.output(error=np.abs(store.pull("weights") - target).max())
`

// A command with checkpoints and a custom training loop produce the same results with and without kills.
func TestPythonCustomLoopsResumeAfterKills(t *testing.T) {
	t.Parallel()
	c, dir := newPythonCluster(t, python.With(t, "numpy")), t.TempDir()
	for name, content := range map[string]string{"loops.yaml": loopsSpec, "count.py": countingScript, "learn.py": learnScript} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	type results struct {
		Sum    int
		Digest string
		Error  float64
	}
	submit := func(arguments ...string) (found results) {
		t.Helper()
		var run struct{ Outputs results }
		r := c.weir(t, append([]string{"submit", filepath.Join(dir, "loops.yaml"), "--watch", "-o", "json"}, arguments...)...)
		if err := json.Unmarshal([]byte(r.stdout), &run); err != nil {
			t.Fatalf("%v, %+v", err, r)
		}
		return run.Outputs
	}
	marks := t.TempDir()
	killed := make(chan struct{})
	go func() {
		defer close(killed)
		for t.Context().Err() == nil {
			if _, err := os.Stat(filepath.Join(marks, "server")); err == nil {
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		c.kill(t, "ps")
		if err := os.WriteFile(filepath.Join(marks, "killed"), nil, 0o600); err != nil {
			t.Error(err)
		}
	}()
	faulted := submit("-p", "marks="+marks)
	<-killed
	baseline := submit()
	if faulted != baseline || baseline.Sum != 50*51/2 || len(baseline.Digest) != 64 || baseline.Error > 0.05 {
		t.Errorf("after kills: %+v, without: %+v", faulted, baseline)
	}
}
