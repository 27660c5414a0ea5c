package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
)

// TestOldCheckpointsAreDeleted trains with more checkpoints than are kept and waits until the leader has swept.
func TestOldCheckpointsAreDeleted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(5 * time.Millisecond) // so that the training is not over before it has many
		c.startNode("n1")
		client := c.client(secret)
		spec := strings.NewReplacer("epochs: 3", "epochs: 5", "checkpoint_every: 10", "checkpoint_every: 5\n      checkpoint_keep: 1").Replace(training)
		run := c.watch(client, c.submit(client, spec, digits(t)).Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatal(describe(run))
		}
		time.Sleep(130 * time.Second) // of the test's clock: the leader sweeps once a minute by what it saw a minute before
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
		// The newest, and those with which it may share chunks: its servers may have missed news of one or two.
		if committed < 6 || len(listed) > 3 || !slices.Equal(listed, stored) {
			t.Errorf("of %d checkpoints %q are listed and %q are stored, want the same few", committed, listed, stored)
		}
	})
}
