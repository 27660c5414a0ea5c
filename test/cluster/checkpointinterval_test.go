package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
)

// H7
func TestCheckpointIntervalReplacesTheDefaultSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(20 * time.Millisecond)
		c.startNode("n1")
		client := c.client(secret)
		spec := edit.All(trainingSpec, "epochs: 3", "epochs: 12\n      batch: 16", "checkpoint_every: 10", "checkpoint_interval: 3s")
		run := c.watch(client, c.submit(client, spec, digitsInputs(t)).Id, nil)
		var times []time.Time
		for _, event := range run.Events {
			if event.Kind == weirv1.EventKind_EVENT_KIND_CHECKPOINT {
				times = append(times, event.Time.AsTime())
			}
		}
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || len(times) < 4 {
			t.Fatal(describe(run))
		}
		for i := 1; i < len(times)-1; i++ { // The last one ends the job.
			if gap := times[i].Sub(times[i-1]); gap.Round(time.Second) != 3*time.Second {
				t.Errorf("checkpoint %d follows the previous one after %v, want 3s", i, gap)
			}
		}
	})
}
