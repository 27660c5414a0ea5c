package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// TestTrainingGoesOnWhileNodesAreDrained takes one machine after the other out of service. The training moves to and fro, and nothing counts
// against it.
func TestTrainingGoesOnWhileNodesAreDrained(t *testing.T) {
	const wanted = 2
	digest := train(t, nil).Steps[1].Outputs["digest"]
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(5 * time.Millisecond) // so that whoever watches sees the training before it has ended
		c.startNode("n1")
		c.startNode("n2")
		client := c.client(secret)
		c.awaitRoom(client, 2)
		run := c.submit(client, withCopies, digits(t))
		drains, fence := 0, uint64(0)
		run = c.watch(client, run.Id, func(now *weirv1.WatchRunResponse) {
			step := now.Run.Steps[1]
			if drains == wanted || step.Assignment.GetFence().GetIndex() <= fence || step.Checkpoint.GetVersion() == 0 {
				return
			}
			fence = step.Assignment.Fence.Index
			leaving, staying := "n1", "n2"
			if drains%2 == 1 {
				leaving, staying = staying, leaving
			}
			drains++
			if _, err := client.Control().UndrainNode(t.Context(), &weirv1.UndrainNodeRequest{Node: staying}); err != nil {
				t.Error(err)
			}
			if _, err := client.Control().DrainNode(t.Context(), &weirv1.DrainNodeRequest{Node: leaving}); err != nil {
				t.Error(err)
			}
		})
		step := run.Steps[1]
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || drains != wanted || step.Restarts != 0 || step.Attempt != 1 {
			t.Fatalf("after %d drains, with %d restarts: %s", drains, step.Restarts, describe(run))
		}
		if got := step.Outputs["digest"]; got != digest {
			t.Errorf("digest is %s, of a training that was left alone %s", got, digest)
		}
		wantNothingLost(t, run)
	})
}
