package cluster_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/state/runview"
)

// newBusyCluster returns a cluster of three nodes whose workers and servers are disturbed.
func newBusyCluster(t *testing.T, disturb func(*weirv1.TaskSpec) disturbance) *cluster {
	c := newCluster(t, 1)
	c.disturb = disturb
	c.network.SetLatency(time.Millisecond)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.startNode(name)
	}
	c.awaitSchedulable(c.client(secret), 3)
	return c
}

// slopeSpec takes further settings of the training job.
const slopeSpec = `
apiVersion: weir/v1
kind: Workflow
name: slope
inputs: {data: {type: file}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number, normalize: none, holdout_rows: last, validation: 0.1}}
  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.001}, replicas: 3, batch: 2, epochs: 1, order: file, %s}
`

const twoShards = "model: {layers: [{type: dense, units: 256}, {type: dense, units: 8}]}, model_parallel: {split: pipeline, shards: 2}, " +
	"workers: 2, servers: 3, copies: 2"

// trainSlope runs slopeSpec on records whose loss spikes in step 36 of 47. It returns the run, and the reasons of its stalls.
func (c *cluster) trainSlope(settings string, faults ...*weirv1.Fault) (run *weirv1.Run, stalls []string) {
	c.t.Helper()
	text := "x,y\n"
	for i := range 400 {
		x, y := i%3, 2*(i%3)
		if i == 212 {
			y = 1000
		}
		text += fmt.Sprintf("%d,%d\n", x, y)
	}
	path := filepath.Join(c.t.TempDir(), "slope.csv")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	client := c.client(secret)
	response, err := client.Control().SubmitRun(c.t.Context(), &weirv1.SubmitRunRequest{
		RequestId: rand.Text(), SpecName: "slope.yaml", Spec: fmt.Sprintf(slopeSpec, settings), Fresh: true,
		Inputs: map[string]string{"data": strconv.Quote(path)}, Faults: faults,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	run = c.watch(client, response.Run.Id, func(update *weirv1.WatchRunResponse) {
		if stall := runview.Step(update.Run, "train").GetTrainingStall(); stall != nil {
			stalls = append(stalls, stall.Reason)
		}
	})
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		c.t.Fatal(describe(run))
	}
	return run, slices.Compact(stalls)
}

// onServers disturbs only parameter servers.
func onServers(d disturbance) func(*weirv1.TaskSpec) disturbance {
	return func(task *weirv1.TaskSpec) disturbance {
		if task.Role != weirv1.Role_ROLE_PS {
			return disturbance{}
		}
		return d
	}
}

// A server that has missed an assignment refuses activations under one that the workers already have (L11).
func TestShardedJobSurvivesServersThatMissAssignments(t *testing.T) {
	t.Parallel()
	for _, lag := range budget.Size([]time.Duration{20}, []time.Duration{5, 10, 20, 40}) {
		synctest.Test(t, func(t *testing.T) {
			c := newBusyCluster(t, onServers(disturbance{orderLag: lag * time.Millisecond}))
			want, _ := c.trainSlope(twoShards)
			got, _ := c.trainSlope(twoShards, &weirv1.Fault{Step: "train", Role: weirv1.Role_ROLE_PS, Index: 1, Version: 2})
			if trained(got, "digest") != trained(want, "digest") {
				t.Errorf("the kill changed the digest\n%s", describe(got))
			}
		})
	}
}

// The checkpoint of step 36 supersedes that of step 35, and is completed only after the spike is reported (L11).
func TestSpikeReportDoesNotWaitForACheckpoint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newBusyCluster(t, onServers(disturbance{storeLatency: 100 * time.Millisecond}))
		run, _ := c.trainSlope(`validation: "${steps.split.validation}", validate_every: 4, checkpoint_every: 7, workers: 1, servers: 1`)
		if spikes := runview.Step(run, "train").Spikes; len(spikes) != 1 || spikes[0].Step != 36 {
			t.Errorf("got the spikes %v, want one at step 36", spikes)
		}
	})
}
