package e2e

import (
	_ "embed"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

//go:embed testdata/programs/fit_weights.py
var fitWeightsScript string

// customLoopFiles are a custom training loop, a drill of it, and a sweep that tunes it with successive halving.
var customLoopFiles = map[string]string{
	"fit.py": fitWeightsScript,
	"fit.yaml": `
apiVersion: weir/v1
kind: Workflow
name: fit
inputs: {steps: {type: integer, default: 27}}
steps:
  fit:
    operator: replicate
    with: {command: [python3, fit.py], replicas: 2, environment: {RATE: 0.004, STEPS: "${inputs.steps}"}}
outputs: {digest: "${steps.fit.digest}"}
`,
	"sweep.yaml": `
apiVersion: weir/v1
kind: Workflow
name: sweep
steps:
  fit:
    operator: replicate
    each: [0.0001, 0.004, 0.001]
    best: lowest error
    search: {halving: true}
    with: {command: [python3, fit.py], replicas: 1, environment: {RATE: "${each}", STEPS: 27}}
  whole:
    operator: replicate
    with: {command: [python3, fit.py], replicas: 1, environment: {RATE: 0.004, STEPS: 27}}
outputs: {steps: "${steps.fit.versions}", best: "${steps.fit.best.digest}", whole: "${steps.whole.digest}"}
`,
	"drill.yaml": `
apiVersion: weir/v1
kind: Drill
workflow: fit.yaml
with: {steps: 1500}
set: {fit.copies: 2}
faults: [{at: "ps/0@held:100"}, {at: "worker/1@pushed:700"}]
expect: {next_step: 30s}
`,
}

func TestPythonCustomLoopIsATrainingJob(t *testing.T) {
	t.Parallel()
	c, dir := newPythonCluster(t, python.With(t, "numpy")), t.TempDir()
	for name, content := range customLoopFiles {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	decode := func(t *testing.T, value any, arguments ...string) {
		t.Helper()
		r := c.weir(t, append(arguments, "-o", "json")...)
		if err := json.Unmarshal([]byte(r.stdout), value); err != nil || r.code != 0 {
			t.Fatalf("%v, %+v", err, r)
		}
	}
	t.Run("drill", func(t *testing.T) {
		var report drillReport
		decode(t, &report, "drill", "run", filepath.Join(dir, "drill.yaml"))
		checkDrill(t, report, 2)
	})
	t.Run("halving", func(t *testing.T) {
		var run struct {
			Outputs struct {
				Steps       [3]int
				Best, Whole string
			}
		}
		decode(t, &run, "submit", filepath.Join(dir, "sweep.yaml"), "--watch")
		if got := run.Outputs; got.Steps != [3]int{3, 27, 3} || got.Best == "" || got.Best != got.Whole {
			t.Errorf("got %+v, want only the second trial to finish, with the digest of an uninterrupted job", got)
		}
	})
	t.Run("goodput and follow-run", func(t *testing.T) {
		var run struct {
			ID    string
			Steps []struct{ Ledger any }
		}
		decode(t, &run, "submit", filepath.Join(dir, "fit.yaml"), "--watch")
		decode(t, &run, "run", "show", run.ID)
		if run.Steps[0].Ledger == nil {
			t.Error("the step has no time breakdown")
		}
		if r := c.weir(t, "deploy", "--follow-run", run.ID); r.code == 0 || !strings.Contains(r.stderr, "no network to serve") {
			t.Errorf("got %+v, want a refusal that explains why", r)
		}
	})
}
