package cluster_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/test/edit"
)

// TestOldCheckpointsAreDeleted writes more checkpoints than are retained, and waits for garbage collection.
func TestOldCheckpointsAreDeleted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(5 * time.Millisecond) // This slows the job enough to commit many checkpoints.
		c.startNode("n1")
		client := c.client(secret)
		spec := edit.All(trainingSpec, "epochs: 3", "epochs: 5", "checkpoint_every: 10", "checkpoint_every: 5\n      checkpoint_keep: 1")
		run := c.watch(client, c.submit(client, spec, digitsInputs(t)).Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatal(describe(run))
		}
		time.Sleep(130 * time.Second) // The leader collects once a minute, and deletes what was already garbage a minute earlier.
		response, err := client.Control().ListCheckpoints(t.Context(), &weirv1.ListCheckpointsRequest{Run: run.Id})
		if err != nil {
			t.Fatal(err)
		}
		var listed, stored []string
		for _, known := range response.Checkpoints {
			listed = append(listed, known.Manifest)
		}
		manifests, err := checkpoint.List(t.Context(), c.blobs, "checkpoints/")
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range manifests {
			stored = append(stored, m.Key())
			if err := m.Verify(t.Context(), c.blobs); err != nil {
				t.Error(err)
			}
		}
		committed := 0
		for _, event := range run.Events {
			if event.Kind == weirv1.EventKind_EVENT_KIND_CHECKPOINT {
				committed++
			}
		}
		// The newest checkpoint remains, with one or two older ones that may share chunks with it if its servers missed
		// their commits.
		if committed < 6 || len(listed) > 3 || !slices.Equal(listed, stored) {
			t.Errorf("of %d checkpoints %q are listed and %q are stored, want the same few", committed, listed, stored)
		}
	})
}
