package cluster_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
)

// TestTrainingContinuesWhileNodesAreDrained drains two nodes in turn. The job must move between them without using up
// restarts or attempts.
func TestTrainingContinuesWhileNodesAreDrained(t *testing.T) {
	t.Parallel()
	const wantDrains = 2
	digest := referenceDigest(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(5 * time.Millisecond) // This lets the watcher see the job before it ends.
		c.startNode("n1")
		c.startNode("n2")
		client := c.client(secret)
		c.awaitSchedulable(client, 2)
		run := c.submit(client, withCopies, digitsInputs(t))
		drains, fence := 0, uint64(0)
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			step := update.Run.Steps[1]
			if drains == wantDrains || step.Assignment.GetFence().GetIndex() <= fence || step.Checkpoint.GetVersion() == 0 {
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
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || drains != wantDrains || step.Restarts != 0 || step.Attempt != 1 {
			t.Fatalf("after %d drains, with %d restarts: %s", drains, step.Restarts, describe(run))
		}
		if got := step.Outputs["digest"]; got != digest {
			t.Errorf("digest is %s, without drains %s", got, digest)
		}
		wantNoRollback(t, run)
	})
}

// minCopySpread returns the minimum, over all partitions, of the number of nodes that hold its copies. It returns 0
// while a copy is joining or a server is leaving.
func minCopySpread(step *weirv1.Step) int {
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

// TestCopiesAreRebalancedWhenANodeReturns forces all servers onto one node by taking the other out of service. When
// that node returns, a server must move there, so that the job survives the loss of the first node.
func TestCopiesAreRebalancedWhenANodeReturns(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	spec := edit.First(withCopies, "epochs: 3", "epochs: 40")
	drain := func(c *cluster, n *launcher) (restore func()) {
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
	isolate := func(_ *cluster, n *launcher) (restore func()) { n.isolate(); return n.rejoin }
	digests := map[string]bool{}
	for name, leave := range map[string]func(*cluster, *launcher) (restore func()){"undisturbed": nil, "drained": drain, "partitioned": isolate} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1)
				c.network.SetLatency(20 * time.Millisecond) // The job must outlast a lease, plus the time for which a returned node must be stable.
				first, second := c.startNode("n1"), c.startNode("n2")
				client := c.client(secret)
				c.awaitSchedulable(client, 2)
				var restore func()
				stages := []struct {
					nodes  int
					action func()
				}{{2, func() { restore = leave(c, second) }}, {1, func() { restore() }}, {2, first.isolate}}
				if leave == nil {
					stages = nil
				}
				run := c.watch(client, c.submit(client, spec, digitsInputs(t)).Id, func(update *weirv1.WatchRunResponse) {
					if step := update.Run.Steps[1]; len(stages) > 0 && step.Checkpoint != nil && minCopySpread(step) == stages[0].nodes {
						stages[0].action()
						stages = stages[1:]
					}
				})
				if step := run.Steps[1]; run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || len(stages) > 0 || step.Attempt != 1 {
					t.Fatalf("%d stages are left: %s", len(stages), describe(run))
				}
				wantNoRollback(t, run)
				digests[run.Steps[1].Outputs["digest"]] = true
			})
		})
	}
	if len(digests) > 1 {
		t.Errorf("the digests differ: %v", digests)
	}
}
