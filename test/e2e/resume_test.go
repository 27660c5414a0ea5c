package e2e

import (
	_ "embed"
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
//
//go:embed testdata/programs/counting.py
var countingScript string

// learnScript kills itself once, then kills its worker, and then waits until the test has killed the parameter servers.
//
//go:embed testdata/programs/learn.py
var learnScript string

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
