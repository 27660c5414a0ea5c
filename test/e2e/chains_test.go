package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/test/internal/release"
	"github.com/weir-ml/weir/test/python"
)

const chainWorkflow = `apiVersion: weir/v1
kind: Workflow
name: chain
inputs:
  logs: {type: file, default: logs@latest}
steps:
  split:
    operator: split
    with: {data: "${inputs.logs}", label: click, categories: [item], holdout: 0}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      from: clicks@champion or none
      optimizer: {name: adagrad, learning_rate: 0.1}
      epochs: 1
      batch: 25
  export:
    operator: export
    with: {model: "${steps.train.model}", name: clicks, alias: champion}
  deploy:
    operator: deploy
    with: {model: "${steps.export.model}"}
`

// writeDay replaces a partition of logs by some files with 400 records, and returns its directory. If isCorrected is
// set, a few more records are clicks.
func writeDay(t *testing.T, logs string, day, parts int, isCorrected bool) string {
	partition := filepath.Join(logs, fmt.Sprintf("day=2026-03-%02d", day))
	if err := os.RemoveAll(partition); err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(uint64(day), 1))
	for part := range parts {
		var text strings.Builder
		for i := range 400 / parts {
			item, price, click := r.IntN(20), r.NormFloat64(), 0
			if r.NormFloat64()+price+float64(item%2) > 1 || (isCorrected && i%20 == 0) {
				click = 1
			}
			fmt.Fprintf(&text, "i%d,%.6f,%d\n", item, price, click)
		}
		writeTestFile(t, filepath.Join(partition, fmt.Sprintf("part-%d-of-%d-%t.csv", part, parts, isCorrected)), "item,price,click\n"+text.String())
	}
	return partition
}

const chainModule = `import torch

import weir


class Net(torch.nn.Module):
    def __init__(self, inputs: int) -> None:
        super().__init__()
        self.item = weir.Embedding("item", 4)
        self.layers = torch.nn.Sequential(torch.nn.Linear(inputs + 4, 8), torch.nn.Dropout(RATE), torch.nn.Linear(8, 1))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return self.layers(torch.cat([x, self.item()], 1))
`

// A replayed job runs the code with which it ran at first.
func TestPythonChainOfAModuleIsReplayed(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	c, dir := newPythonCluster(t, python.With(t, "torch")), t.TempDir()
	night := func(name, logs string, day int) (digest string) {
		writeTestFile(t, filepath.Join(dir, "net.py"), edit.First(chainModule, "RATE", fmt.Sprint(0.1*float64(day))))
		workflow := edit.First(strings.ReplaceAll(chainWorkflow, "clicks", name), "epochs: 1", "epochs: 1\n      model: {class: 'net:Net'}")
		return fmt.Sprint(c.mustSucceed(t, writeTestFile(t, filepath.Join(dir, "chain.yaml"), workflow), "-p", "logs="+logs).step(t, "train").Outputs["digest"])
	}
	logs, right := t.TempDir(), t.TempDir()
	var got, want string
	for day := 1; day <= 4; day++ {
		writeDay(t, logs, day, 2, false)
		switch day {
		case 3:
			writeDay(t, logs, 1, 1, false)
		case 4:
			writeDay(t, logs, 2, 1, true)
		}
		writeDay(t, right, day, 1, day == 2)
		got, want = night("clicks", logs, day), night("right", right, day)
	}
	if got != want {
		t.Errorf("the chain has the digest %s, and %s with the right records from the start", got, want)
	}
}

// A schedule of the last release extends its chain before, during and after an upgrade, and then follows the current rules.
func TestChainContinuesDuringUpgrade(t *testing.T) {
	soak.Only(t)
	a, logs := startRelease(t, release.Latest()), t.TempDir()
	program := buildRelease(t, release.Latest())
	environment := baseEnvironment(t.TempDir(), "WEIR_TOKEN="+planeToken, "WEIR_ADDR="+strings.Join(a.addresses, ","))
	weir := func(arguments ...string) string {
		t.Helper()
		r := run(t, program, environment, arguments...)
		if r.code != 0 {
			t.Fatalf("weir %v: %s%s", arguments, r.stdout, r.stderr)
		}
		return r.stdout
	}
	night := func(day, parts int, isCorrected bool, wantVersion uint64, wantSteps int) {
		t.Helper()
		weir("data", "add", "logs", writeDay(t, logs, day, parts, isCorrected), "--append")
		if steps := runview.Step(a.awaitDeployingRun(wantVersion), "train").Outputs["versions"]; steps != fmt.Sprint(wantSteps) {
			t.Fatalf("day %d: the job has %s steps, want %d", day, steps, wantSteps)
		}
	}
	a.awaitAgents()
	weir("data", "add", "logs", writeDay(t, logs, 1, 2, false), "--append")
	weir("schedule", "add", writeTestFile(t, filepath.Join(t.TempDir(), "chain.yaml"), chainWorkflow+"start: [{data: logs}]\n"))
	night(2, 2, false, 1, 8)

	program = weirBinary(t)
	for _, coordinator := range []string{"c1", "c2", "c3"} {
		a.kill(coordinator)
		a.binary = program
		a.controlPlane.start(coordinator)
		a.awaitStable()
	}
	night(3, 2, false, 2, 4)
	for _, name := range slices.Sorted(maps.Keys(a.running)) {
		a.stop(name)
		a.start(name, program)
		a.awaitAgents()
	}
	night(4, 2, false, 3, 4)
	weir("deployment", "rollback", "clicks")
	night(5, 2, false, 4, 8) // It learns day 4 again.
	night(6, 2, false, 5, 4)
	night(6, 1, true, 7, 4) // Version 6 is that of the replay.
	weir("deployment", "rm", "clicks")
}

// awaitDeployingRun returns the run that has deployed a version of clicks, once it has succeeded.
func (a *planeAgents) awaitDeployingRun(version uint64) *weirv1.Run {
	a.t.Helper()
	api := a.client.Control()
	for deadline := time.Now().Add(hang.Timeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		models, _ := api.ListModels(a.t.Context(), &weirv1.ListModelsRequest{Model: "clicks"}) // The first run may not have exported yet.
		i := slices.IndexFunc(models.GetVersions(), func(v *weirv1.ModelVersion) bool { return v.Version == version && len(v.Deployments) > 0 })
		if i < 0 {
			continue
		}
		response, err := api.GetRun(a.t.Context(), &weirv1.GetRunRequest{Run: models.Versions[i].RunId})
		if err == nil && response.Run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
			return response.Run
		}
	}
	a.t.Fatalf("version %d does not serve: %s", version, a.runsSnapshot())
	return nil
}

// TestDailyExample follows "A nightly loop" in docs/guides/retraining.md.
func TestDailyExample(t *testing.T) {
	t.Parallel()
	c, logs := newCluster(t), t.TempDir()
	example := absPath(t, "..", "..", "examples", "synthetic-ctr", "daily.yaml")
	synthesize := func(day int) (path string) {
		path = writeTestFile(t, filepath.Join(logs, fmt.Sprintf("day=2026-03-%02d", day), "part-0.csv"), "")
		c.outputOrFail(t, "data", "synth", path, "--records", "100000", "--offset", fmt.Sprint(100_000*(day-1)))
		return path
	}
	night := func(run uint64) *runRecord {
		c.outputOrFail(t, "schedule", "trigger", "daily-clicks")
		for deadline := time.Now().Add(hang.Timeout); !strings.Contains(c.outputOrFail(t, "deployment", "show", "clicks"), "in canary step 1"); {
			if time.Now().After(deadline) {
				t.Fatalf("no canary has started\n%s", c.weir(t, "run", "show", fmt.Sprint(run)).stdout)
			}
			time.Sleep(100 * time.Millisecond)
		}
		c.outputOrFail(t, "deployment", "promote", "clicks")
		return c.awaitSuccess(t, run)
	}
	synthesize(1)
	c.mustSucceed(t, example, "-p", "logs="+logs)
	c.outputOrFail(t, "schedule", "add", example, "-p", "logs="+logs)
	second := synthesize(2)
	night(2)

	content, err := os.ReadFile(second)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(content), "\n")
	for i := 299; i < len(lines)-1; i += 300 {
		lines[i] = lines[i][:len(lines[i])-1] + "1"
	}
	writeTestFile(t, second, strings.Join(lines, "\n"))
	night(3).step(t, "train-replay-1")
	c.mustExit(t, true, "model ls", "3 (replay)", "4 champion clicks")
	c.outputOrFail(t, "schedule", "rm", "daily-clicks")
}
