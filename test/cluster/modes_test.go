package cluster_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
)

// In async mode the other workers continue while one hangs, so the hang cannot be detected from stalled training steps.
func TestHungWorkerIsDetectedInAsyncMode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(20 * time.Millisecond)
		n1 := c.startNode("n1")
		client := c.client(secret)
		var stalledAt time.Time
		spec := edit.First(trainingSpec, "epochs: 3", "epochs: 12\n      mode: async")
		run := c.watch(client, c.submit(client, spec, digitsInputs(t)).Id, func(update *weirv1.WatchRunResponse) {
			if stalledAt.IsZero() && len(update.Progress) > 0 {
				stalledAt = time.Now()
				n1.freeze("/train/1/worker/1/")
			}
		})
		i := slices.IndexFunc(run.Events, func(e *weirv1.Event) bool { return e.Kind == weirv1.EventKind_EVENT_KIND_TASK_LATE })
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || i < 0 || run.Events[i].Time.AsTime().Sub(stalledAt) > 2*time.Second {
			t.Errorf("want a late-task event within 2s of the hang of worker 1 at %s\n%s", stalledAt.UTC().Format("15:04:05.000"), describe(run))
		}
	})
}

// TestEveryModeSurvivesALostServer kills a parameter server in each training mode and checks the model's accuracy.
func TestEveryModeSurvivesALostServer(t *testing.T) {
	t.Parallel()
	for _, settings := range []string{
		"mode: local, average_every: 4", "mode: ssp, staleness: 2", "mode: async", "codec: int8, clip_norm: 2", "transfer_precision: int8",
	} {
		t.Run(settings, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.network.SetLatency(5 * time.Millisecond)
				nodes := []*launcher{c.startNode("n1"), c.startNode("n2")}
				client := c.client(secret)
				spec := edit.First(trainingSpec, "epochs: 3", "epochs: 6\n      "+strings.ReplaceAll(settings, ", ", "\n      "))
				killed := false
				run := c.watch(client, c.submit(client, spec, digitsInputs(t)).Id, func(update *weirv1.WatchRunResponse) {
					if !killed && update.Run.Steps[1].Checkpoint != nil {
						killed = true
						killTask(t, nodes, "/train/1/ps/1/")
					}
				})
				if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || !killed {
					t.Fatal(describe(run))
				}
				if accuracy, err := strconv.ParseFloat(run.Steps[2].Outputs["accuracy"], 64); err != nil || accuracy < 0.85 {
					t.Errorf("accuracy %v, %v", accuracy, err)
				}
				t.Logf("accuracy %s, %s updates lost, %d lineages", run.Steps[2].Outputs["accuracy"], run.Steps[1].Outputs["lost"], run.Steps[1].Assignment.Lineage)
			})
		})
	}
}
