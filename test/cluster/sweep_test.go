package cluster_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/workflow"
)

// sweepSpec is a sweep that trains 20 models and selects the best by validation accuracy.
const sweepSpec = `
apiVersion: weir/v1
kind: Workflow
name: trials
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label, validation: 0.1}
  trial:
    each: {rate: [0.001, 0.003, 0.01, 0.03, 0.1], batch: [8, 16, 32, 64]}
    at_most: 4
    best: highest evaluate.accuracy
    steps:
      train:
        operator: train
        with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: "${each.rate}"}, batch: "${each.batch}", epochs: 1, checkpoint_every: 5}
      evaluate:
        operator: evaluate
        with: {data: "${steps.split.validation}", model: "${steps.train.model}", importance: false}
  again:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.trial.best.train.model}"}
  digests:
    operator: command
    with: {command: [echo, '{"all": ${steps.trial.train.digest}}']}
`

// TestFaultsDoNotChangeSweepResult kills a process in half of 20 trials. All scores and the winner must be unchanged.
func TestFaultsDoNotChangeSweepResult(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	baseline, _ := runSweep(t, sweepSpec, false)
	faulted, killed := runSweep(t, sweepSpec, true)
	if killed != 10 {
		t.Errorf("%d of 10 processes were killed", killed)
	}
	if got, want := scores(faulted), scores(baseline); got != want {
		t.Errorf("with faults:\n%s\nwithout:\n%s", got, want)
	}
}

func runSweep(t *testing.T, spec string, withFaults bool) (run *weirv1.Run, killed int) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(time.Millisecond)
		nodes := []*launcher{c.startNode("n1"), c.startNode("n2")}
		client := c.client(secret)
		run = c.submit(client, spec, digitsInputs(t))
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			if withFaults {
				killed = killHalf(ctx, nodes)
			}
		}()
		run = c.watch(client, run.Id, nil)
		stop()
		<-done
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatal(describe(run))
		}
		for _, row := range run.Steps[1].Children.List {
			if row.Round == 0 {
				continue
			}
			response, err := client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: row.RunId})
			if err != nil {
				t.Fatal(err)
			}
			if train := response.Run.Steps[0]; train.Assignment.GetRestore().GetVersion() == 0 {
				t.Errorf("%s of run %d did not resume from a checkpoint", train.Name, row.Number)
			}
		}
	})
	return run, killed
}

// killHalf kills one worker or server in every second training attempt that it observes.
func killHalf(ctx context.Context, nodes []*launcher) (killed int) {
	seen := make(map[string]bool)
	for ctx.Err() == nil {
		for _, node := range nodes {
			for _, task := range node.tasks() {
				parts := strings.Split(task, "/")
				if parts[1] != "train" || seen[parts[0]+"/"+parts[2]] {
					continue
				}
				seen[parts[0]+"/"+parts[2]] = true
				if len(seen)%2 == 0 && node.kill(task) {
					killed++
				}
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Millisecond):
		}
	}
	return killed
}

// scores formats the results of a sweep for comparison.
func scores(run *weirv1.Run) string {
	children := run.Steps[1].Children
	text := fmt.Sprintf("best %d", workflow.BestChild(children))
	for _, child := range children.List {
		text += fmt.Sprintf("\n%s: %s %s", child.Each, child.Outputs["evaluate.accuracy"], child.Outputs["train.digest"])
	}
	for _, name := range []string{"accuracy", "log_loss"} {
		text += fmt.Sprintf("\n%s %s", name, run.Steps[2].Outputs[name])
	}
	return text
}
