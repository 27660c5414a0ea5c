package cluster_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

// fakeTraining logs a loss for six steps, and outputs the last. It is lowest if the argument is 0.3, and the command
// fails if that is above 0.9. The steps take a random time, so that results arrive in a different order in each run.
func fakeTraining(ctx context.Context, launch agent.Launch) error {
	x, err := strconv.ParseFloat(launch.Spec.Command[1], 64)
	if err != nil || x > 0.9 {
		return errors.New("diverged")
	}
	env := make(map[string]string)
	for _, variable := range launch.Environment {
		name, value, _ := strings.Cut(variable, "=")
		env[name] = value
	}
	metrics, err := os.Create(env["WEIR_METRICS"])
	if err != nil {
		return err
	}
	defer metrics.Close()
	var loss float64
	for step, pace := 1, time.Second+time.Duration(rand.Text()[0]%32)*20*time.Millisecond; step <= 6; step++ {
		if !wait.Sleep(ctx, pace) {
			return ctx.Err()
		}
		loss = (x-0.3)*(x-0.3) + 1/float64(step)
		fmt.Fprintf(metrics, "{\"step\": %d, \"loss\": %g}\n", step, loss)
	}
	return os.WriteFile(env["WEIR_OUTPUTS"], fmt.Appendf(nil, `{"loss": %g}`, loss), 0o600)
}

const searchSpec = `
apiVersion: weir/v1
kind: Workflow
name: search
steps:
  trial:
    each: {x: 0.0..1.0}
    search: {sampler: tpe, samples: 20, prune: {metric: lowest loss}}
    best: lowest loss
    operator: command
    with: {command: [learn, "${each.x}"]}
`

func describeTrials(loop *weirv1.Children) string {
	var text strings.Builder
	for _, trial := range loop.List {
		fmt.Fprintln(&text, trial.Each, trial.State, trial.Pruned, trial.Outputs[loop.Score], trial.Reason)
	}
	return text.String()
}

func fetchTrial(t *testing.T, client *control.Client, trial *weirv1.Child) *weirv1.Run {
	t.Helper()
	response, err := client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: trial.RunId})
	if err != nil {
		t.Fatal(err)
	}
	return response.Run
}

// With one trial at a time, neither leader changes nor a cancellation and a retry change the search (HS1, HS2).
func TestSequentialSearchIgnoresFaults(t *testing.T) {
	t.Parallel()
	spec := edit.All(searchSpec, "    best:", "    at_most: 1\n    best:", "samples: 20", "samples: 14")
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startNode("n1")
		client := c.client(secret)
		baseline, run := c.submit(client, spec, nil), c.submit(client, spec, nil)
		kills, retried := 0, false
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			trials := update.Run.Steps[0].Children.List
			if len(trials) > 0 && kills < 3 && trials[3*kills+1].Each != "" {
				kills++
				leader := c.leader()
				c.stop(leader)
				c.start(c.peers[leader[1]-'1'])
			} else if kills == 3 && !retried && trials[11].Each != "" {
				retried = true
				if _, err := client.Control().CancelRun(t.Context(), &weirv1.CancelRunRequest{Run: run.Id}); err != nil {
					t.Fatal(err)
				}
			}
		})
		if _, err := client.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{RequestId: rand.Text(), Run: run.Id}); err != nil {
			t.Fatal(err)
		}
		run, baseline = c.watch(client, run.Id, nil), c.watch(client, baseline.Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || !retried {
			t.Fatal(describe(run))
		}
		loop := run.Steps[0].Children
		if got, want := describeTrials(loop), describeTrials(baseline.Steps[0].Children); got != want {
			t.Errorf("with a retry:\n%s\nwithout:\n%s", got, want)
		}
		stopped := 0
		for _, trial := range loop.List {
			child := fetchTrial(t, client, trial)
			if (child.Pruned != "") != trial.Pruned {
				t.Errorf("trial %v has a run with pruned = %q", trial, child.Pruned)
			}
			if child.State == weirv1.RunState_RUN_STATE_CANCELLED {
				stopped++
			}
		}
		if stopped < 5 {
			t.Errorf("only %d trials were stopped:\n%s", stopped, describeTrials(loop))
		}
	})
}

// A reproduction has the trials of the original, also if the search is in a child run (HS3).
func TestReproduceReplaysParallelSearch(t *testing.T) {
	t.Parallel()
	head, loop, _ := strings.Cut(searchSpec, "steps:")
	spec := head + "steps:\n  outer:\n    steps:" + strings.ReplaceAll(loop, "\n", "\n    ")
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		trialsOf := func(id string) string {
			run := c.watch(client, id, nil)
			if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
				t.Fatal(describe(run))
			}
			return describeTrials(fetchTrial(t, client, run.Steps[0].Children.List[0]).Steps[0].Children)
		}
		original := c.submit(client, spec, nil)
		want := trialsOf(original.Id)
		response, err := client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{RequestId: rand.Text(), Like: original.Id, Anew: true})
		if err != nil {
			t.Fatal(err)
		}
		if got := trialsOf(response.Run.Id); got != want {
			t.Errorf("reproduction:\n%s\noriginal:\n%s", got, want)
		}
	})
}

func TestPruningOfBuiltInTraining(t *testing.T) {
	t.Parallel()
	spec := edit.All(sweepSpec,
		"[0.001, 0.003, 0.01, 0.03, 0.1]", "[0.01, 0.0001, 0.1]", "[8, 16, 32, 64]", "[64]",
		"    at_most: 4\n", "    at_most: 1\n    search: {prune: {metric: lowest train.validation_log_loss}}\n",
		"checkpoint_every: 5", `validation: "${steps.split.validation}", validate_every: 5`,
	)
	run, _ := runSweep(t, spec, false)
	loop := run.Steps[1].Children
	if loop.List[0].Pruned || !strings.HasPrefix(loop.List[1].Reason, "at step 5, validation_log_loss") || workflow.BestChild(loop) != 2 {
		t.Errorf("only the trial with the lowest rate must be pruned:\n%s", describeTrials(loop))
	}
}
