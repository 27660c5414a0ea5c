package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// debuggedRun is a finished run of a program in testdata/breakpoint, in the step "train".
type debuggedRun struct {
	t      *testing.T
	c      *cluster
	number string
	log    string
}

// newMemberCluster returns a cluster whose commands run as an ordinary member of a team.
func newMemberCluster(t *testing.T, packages ...string) *cluster {
	interpreter := python.With(t, packages...)
	c := newPythonCluster(t, interpreter)
	c.addTeam(t, "olga", "vision")
	var created struct{ Token string }
	c.decode(t, &created, "token", "create", "--user", "ada", "--team", "vision", "--role", "submitter")
	admin := c.environment
	t.Cleanup(func() { c.environment = admin })
	c.environment = slices.Concat(admin, []string{"WEIR_TOKEN=" + created.Token, "WEIR_PYTHON=" + interpreter})
	return c
}

func newDebuggedRun(t *testing.T, c *cluster, body string) debuggedRun {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/breakpoint")); err != nil {
		t.Fatal(err)
	}
	rows := []string{"x,city,y"}
	for i := range 80 {
		rows = append(rows, fmt.Sprintf("%d,c%d,%d", i, i%3, i%7))
	}
	writeTestFile(t, filepath.Join(dir, "data.csv"), strings.Join(rows, "\n"))
	number := fmt.Sprint(c.startRun(t, writeTestFile(t, filepath.Join(dir, "w.yaml"), workflowHead+body)).Number)
	watched := c.weir(t, "run", "watch", number)
	return debuggedRun{t: t, c: c, number: number, log: c.weir(t, "run", "logs", number).stdout + watched.stdout}
}

// logged returns the state that the program had on the cluster.
func (r debuggedRun) logged(step, rank int) string {
	r.t.Helper()
	found := regexp.MustCompile(fmt.Sprintf(`step %d of rank %d has (state-\w+)`, step, rank)).FindStringSubmatch(r.log)
	if found == nil {
		r.t.Fatalf("the log lacks step %d of rank %d:\n%s", step, rank, r.log)
	}
	return found[1]
}

// printed is the state of logged as pdb prints it. The program's own output has no quotes.
func (r debuggedRun) printed(step, rank int) string { return "'" + r.logged(step, rank) + "'" }

// expect pipes commands to 'weir run debug', and checks its exit code and parts of its output.
func (r debuggedRun) expect(flags, commands string, code int, parts ...string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), hang.Timeout)
	defer cancel()
	debug := exec.CommandContext(ctx, r.c.binary, append([]string{"run", "debug", r.number, "train"}, strings.Fields(flags)...)...)
	debug.Env, debug.Stdin = r.c.environment, strings.NewReader(commands)
	out, err := debug.CombinedOutput()
	r.t.Logf("%s:\n%s", flags, out)
	if debug.ProcessState.ExitCode() != code {
		r.t.Errorf("%s: got %v, want exit code %d", flags, err, code)
	}
	for _, part := range parts {
		if !strings.Contains(string(out), part) {
			r.t.Errorf("%s: the output lacks %q", flags, part)
		}
	}
}

const debuggedModel = `inputs: {data: {type: file, default: data.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, categories: [city], predict: number, normalize: none, holdout: 0}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: %s
      optimizer: {name: adam, learning_rate: 0.01}
      replicas: 2
      workers: 1
      batch: 2
      epochs: 1
      order: file
      checkpoint_every: 8
`

func TestPythonDebuggerStopsInAModule(t *testing.T) {
	soak.Only(t)
	c := newMemberCluster(t, "torch")
	const commands = "p state(self, x, self.city())\ncontinue\np x[1].item()\n"
	r := newDebuggedRun(t, c, fmt.Sprintf(debuggedModel, `{class: "module:Net", arguments: {raises: true}}`))
	r.expect("--at 20 --rank 1", commands, 1, r.printed(20, 1), "ValueError: a bad batch", "(Pdb) 79.0")
	r.expect("--at 20 --rank 2", "", 2, "the last replica of train is 1")
	r = newDebuggedRun(t, c, fmt.Sprintf(debuggedModel, `{class: "module:Net", arguments: {raises: false}}`))
	r.expect("--at 20 --rank 1", commands, 0, r.printed(20, 1), "in step 20 is nan")
	r.expect("--at 1", "p x.tolist()\n", 0, "[[0.0], [1.0]]")
	r = newDebuggedRun(t, c, fmt.Sprintf(debuggedModel, `{layers: []}`))
	r.expect("--at 1", "", 2, "runs no user code")
}

// This is the session in docs/guides/rewind.md.
func TestPythonDebuggerFindsTheBadRide(t *testing.T) {
	soak.Only(t)
	c := newMemberCluster(t, "torch")
	number := fmt.Sprint(c.startRun(t, absPath(t, "..", "..", "examples", "rewind", "rewind.yaml")).Number)
	c.weir(t, "run", "watch", number)
	debuggedRun{t: t, c: c, number: number}.expect("--at 122", "p features.min()\n", 0, "-> return self.layers", "tensor(-1.)")
}

func TestPythonDebuggerStopsInACustomLoop(t *testing.T) {
	soak.Only(t)
	r := newDebuggedRun(t, newMemberCluster(t, "torch"), "steps: {train: {operator: replicate, with: {command: [python3, loop.py], replicas: 2}}}")
	const commands = "p state(net, x)\ncontinue\n"
	r.expect("--at 7 --rank 1", commands, 1, r.printed(7, 1), "ValueError: a bad batch")
	r.expect("--at 5", commands, 0, r.printed(5, 0), "has computed step 5")
	r.expect("--at 1", commands, 0, r.printed(1, 0))
}

const debuggedScript = `steps:
  train:
    operator: command
    restarts: 0
    with: {command: [%q, %s], processes: %d, reproducible: true, environment: {WEIR_CHECKPOINT_EVERY: "2"}}
`

func TestPythonDebuggerStopsInAScript(t *testing.T) {
	soak.Only(t)
	c, interpreter := newMemberCluster(t, "torch"), python.With(t, "torch")
	const command = "p state(net, x)\n"
	r := newDebuggedRun(t, c, fmt.Sprintf(debuggedScript, interpreter, "script.py", 2))
	r.expect("--at 6", command, 0, r.printed(6, 0), "resumed after step 4", "without verifying")
	r.expect("--at 7 --rank 1", command+"continue\n", 1, r.printed(7, 1), "ValueError: a bad batch")
	r.expect("--at 7 --rank 2", "", 1, "there is no rank 2")

	r = newDebuggedRun(t, c, fmt.Sprintf(debuggedScript, interpreter, "-m, torch.distributed.run, --nproc-per-node=2, script.py", 1))
	r.expect("--at 6 --rank 1", command, 0, r.printed(6, 1))

	r = newDebuggedRun(t, c, fmt.Sprintf(debuggedScript, interpreter, "script.py, plain", 1))
	r.expect("--at 3", command+"next\n", 0, r.printed(3, 0), "-> net(x)", "-> opt.step()")
	r.expect("--at 9", "", 2, "the job ends with step 8")
	r.expect("-- sh", "run-step >/dev/null && run-step", 0, r.logged(8, 0))
}

func TestPythonDebuggerStopsInATrainer(t *testing.T) {
	soak.Only(t)
	c := newMemberCluster(t, "torch", "transformers", "accelerate", "lightning")
	for _, script := range []string{"trainer.py", "fit.py"} {
		r := newDebuggedRun(t, c, fmt.Sprintf(debuggedScript, python.With(t, "torch"), script, 1))
		r.expect("--at 4", "p state(self, x)\n", 0, r.printed(4, 0), "resumed after step 2")
		r.expect("--at 6", "p state(self, x)\n", 0, r.printed(6, 0), "resumed after step 5") // Weir saves before the last step.
	}
}
