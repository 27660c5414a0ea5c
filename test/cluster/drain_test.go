package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// TestTrainingGoesOnWhileNodesAreDrained takes one machine after the other out of service. The training moves to and fro, and nothing counts
// against it.
func TestTrainingGoesOnWhileNodesAreDrained(t *testing.T) {
	t.Parallel()
	const wanted = 2
	digest := referenceDigest(t)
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

// nodesOfCopies returns on how few nodes the copies of some partition are; 0 while copies or servers come or go.
func nodesOfCopies(step *weirv1.Step) int {
	a, least := step.Assignment, 0
	for _, copies := range a.GetCopies() {
		nodes := map[string]bool{}
		for _, server := range copies.Listed {
			i := slices.IndexFunc(step.Tasks, func(task *weirv1.Task) bool { return task.Id == a.Servers[server].TaskId })
			if i < 0 || step.Tasks[i].Leaving || copies.Joining != nil || len(copies.Listed) < 2 {
				return 0
			}
			nodes[step.Tasks[i].Node] = true
		}
		if least == 0 || len(nodes) < least {
			least = len(nodes)
		}
	}
	return least
}

// TestCopiesSpreadAgain lets all servers crowd on one node while the other one is out of service. When it is back one of them moves there, so the
// training outlives the loss of the first node.
func TestCopiesSpreadAgain(t *testing.T) {
	t.Parallel()
	spec := strings.Replace(withCopies, "epochs: 3", "epochs: 40", 1)
	drain := func(c *cluster, n *launcher) (back func()) {
		nodes := c.client(secret).Control()
		if _, err := nodes.DrainNode(c.t.Context(), &weirv1.DrainNodeRequest{Node: n.node}); err != nil {
			c.t.Error(err)
		}
		return func() {
			if _, err := nodes.UndrainNode(c.t.Context(), &weirv1.UndrainNodeRequest{Node: n.node}); err != nil {
				c.t.Error(err)
			}
		}
	}
	cutOff := func(_ *cluster, n *launcher) (back func()) { n.cutOff(); return n.rejoin }
	digests := map[string]bool{}
	for name, leave := range map[string]func(*cluster, *launcher) (back func()){"undisturbed": nil, "drained": drain, "away": cutOff} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.network.SetLatency(20 * time.Millisecond) // The training takes longer than a lease, and the time for which a node has to be back.
				first, second := c.startNode("n1"), c.startNode("n2")
				client := c.client(secret)
				c.awaitRoom(client, 2)
				var back func()
				stages := []struct {
					nodes int
					then  func()
				}{{2, func() { back = leave(c, second) }}, {1, func() { back() }}, {2, first.cutOff}}
				if leave == nil {
					stages = nil
				}
				run := c.watch(client, c.submit(client, spec, digits(t)).Id, func(now *weirv1.WatchRunResponse) {
					if step := now.Run.Steps[1]; len(stages) > 0 && step.Checkpoint != nil && nodesOfCopies(step) == stages[0].nodes {
						stages[0].then()
						stages = stages[1:]
					}
				})
				if step := run.Steps[1]; run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || len(stages) > 0 || step.Attempt != 1 {
					t.Fatalf("%d stages are left: %s", len(stages), describe(run))
				}
				wantNothingLost(t, run)
				digests[run.Steps[1].Outputs["digest"]] = true
			})
		})
	}
	if len(digests) > 1 {
		t.Errorf("the digests differ: %v", digests)
	}
}
