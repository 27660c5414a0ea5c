package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// advice returns the commands that the cluster suggests for a run.
func (c *cluster) advice(t *testing.T, run uint64) (commands []string) {
	t.Helper()
	var explained struct{ Advice []struct{ Command string } }
	r := c.weir(t, "api", fmt.Sprintf("/runs/%d/cause", run))
	if err := json.Unmarshal([]byte(r.stdout), &explained); err != nil {
		t.Fatalf("%v\n%s%s", err, r.stdout, r.stderr)
	}
	for _, advice := range explained.Advice {
		commands = append(commands, advice.Command)
	}
	return commands
}

// Each run fails for a different reason. Every suggested command must be accepted, and the first one must fix the run.
// The suggestions for the successful run must work too.
func TestAdviceForRunsWorks(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	const training = `
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number}}
  train: {operator: train, with: {data: "${steps.split.train}", epochs: 30, batch: 4, replicas: 1, optimizer: {name: sgd, rate: %g}}}
  export: {operator: export, with: {model: "${steps.train.model}", name: advised-%s}}`
	// failsOnce runs a command unless the marker exists. The test creates the marker, because a command may time out
	// before it has done anything.
	const failsOnce = `[sh, -c, 'test -e "$0" || { %s; }', "${inputs.marker}"]`
	// The retry must finish within twice this timeout, even on a busy machine.
	hangs := "timeout: 10s, with: {command: " + fmt.Sprintf(failsOnce, "exec sleep 600") + "}"
	for name, test := range map[string]struct{ steps, data, fix string }{
		"timeout":   {steps: "\n  work: {operator: command, " + hangs + "}", fix: "--set work.timeout=20s"},
		"loop":      {steps: "\n  work: {operator: command, each: {n: [1]}, " + hangs + "}", fix: "timeout=20s"},
		"exit":      {steps: "\n  work: {operator: command, with: {command: " + fmt.Sprintf(failsOnce, "echo error: no >&2; exit 3") + "}}", fix: "weir submit FILE --from-run"},
		"diverging": {steps: fmt.Sprintf(training, 3.0, "diverging"), fix: "--set train.optimizer.learning_rate=0.3"},
		"data":      {steps: fmt.Sprintf(training, 0.1, "data"), data: "1,2,3,4\n", fix: "-p data=FILE"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			directory := t.TempDir()
			records := "x,y\n"
			for i := range 60 {
				records += fmt.Sprintf("%d,%d.5\n", i, 2*i)
			}
			spec, data, validData := filepath.Join(directory, "spec.yaml"), filepath.Join(directory, "data.csv"), filepath.Join(directory, "good.csv")
			marker := filepath.Join(t.TempDir(), "failed")
			head := fmt.Sprintf("apiVersion: weir/v1\nkind: Workflow\nname: advice-%s\ninputs: {data: {type: file, default: data.csv}, marker: {type: string, default: %q}}\nsteps:",
				name, marker)
			for path, content := range map[string]string{spec: head + test.steps, data: records + test.data, validData: records} {
				if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			follow := func(command string, extra ...string) result {
				t.Helper()
				words := strings.Fields(strings.NewReplacer("=FILE", "="+validData, "--file FILE", "--file "+validData, "FILE", spec).Replace(command))
				r := c.weir(t, append(words[1:], extra...)...)
				if r.code != 0 {
					t.Fatalf("%s: exit code %d\n%s%s", command, r.code, r.stdout, r.stderr)
				}
				return r
			}

			run := c.startRun(t, spec).Number
			c.weir(t, "run", "watch", fmt.Sprint(run))
			writeTestFile(t, marker, "")
			advice := c.advice(t, run)
			if len(advice) == 0 || !strings.Contains(advice[0], test.fix) {
				t.Fatalf("advice = %q, want %q first", advice, test.fix)
			}
			for _, command := range advice[1:] {
				if !strings.HasPrefix(command, "weir run retry") && !strings.HasPrefix(command, "weir submit") { // These are alternative fixes.
					follow(command)
				}
			}
			follow(advice[0], "--watch")
			var fixed runRecord
			latest := strings.Fields(follow("weir run ls -o name name='advice-" + name + "'").stdout)[0]
			if err := json.Unmarshal([]byte(follow("weir run show -o json "+latest).stdout), &fixed); err != nil || fixed.State != "succeeded" {
				t.Fatalf("after %q, the run's state is %s, want succeeded; %v", advice[0], fixed.State, err)
			}
			for _, command := range c.advice(t, fixed.Number) {
				follow(command)
				if deployed, ok := strings.CutPrefix(command, "weir deploy "); ok {
					follow(c.advice(t, fixed.Number)[0]) // After the deployment, the advice is a prediction command.
					follow("weir deployment rm " + strings.Split(deployed, "@")[0])
				}
			}
		})
	}
}
