package e2e

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
)

// TestRunContinuesAfterFailedSteps runs a workflow with on_failure: continue, whose steps fail, time out, are skipped
// and clean up.
func TestRunContinuesAfterFailedSteps(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	if submitted := c.weir(t, "submit", filepath.Join("testdata", "onfailure.yaml"), "--watch"); submitted.code != 1 {
		t.Errorf("exit code %d, want 1\n%s", submitted.code, submitted.stderr)
	}
	var run struct {
		Steps []struct{ Name, State string }
	}
	if err := json.Unmarshal([]byte(c.weir(t, "run", "show", "-o", "json").stdout), &run); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"load": "failed", "report": "cancelled", "cleanup": "succeeded", "hang": "failed",
		"score": "succeeded", "good": "succeeded", "bad": "skipped", "notify": "succeeded",
	}
	for _, step := range run.Steps {
		if step.State != want[step.Name] {
			t.Errorf("step %s is %s, want %s", step.Name, step.State, want[step.Name])
		}
		delete(want, step.Name)
	}
	if len(want) > 0 {
		t.Errorf("the run lacks %v", want)
	}
	logs := c.weir(t, "run", "logs", "--follow").stdout // --follow waits for the last process to exit.
	for _, line := range []string{"loss: too high", "the table is dropped", "hanging", "saved", "one branch is enough"} {
		if !strings.Contains(logs, line) {
			t.Errorf("the logs lack %q", line)
		}
	}
	if strings.Contains(logs, "rows.txt") {
		t.Error("a command sees another command's files in its work directory")
	}
}
