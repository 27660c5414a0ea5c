package cluster_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// startBreakableNode starts a node and returns functions that remove and restore its work directory.
func (c *cluster) startBreakableNode(name string) (breakDisk, repair func()) {
	dir := c.t.TempDir()
	c.startNode(name, func(cfg *agent.Config) { cfg.Directory = dir })
	move := func(from, to string) func() {
		return func() {
			if err := os.Rename(from, to); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	return move(dir, dir+".gone"), move(dir+".gone", dir)
}

// The disk breaks between two probes, so workers, servers and serving processes are placed there and must move.
func TestTrainingAndServingAvoidANodeThatHasJustBroken(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	for _, spec := range []string{trainingSpec, withCopies} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1)
			breakDisk := make(map[string]func())
			for _, name := range []string{"n1", "n2", "n3"} {
				breakDisk[name], _ = c.startBreakableNode(name)
			}
			client := c.client(secret)
			c.awaitSchedulable(client, 3)
			breakDisk["n1"]()
			breakDisk["n2"]()
			run := c.watch(client, c.submit(client, spec, digitsInputs(t)).Id, nil)
			if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[1].Outputs["digest"] != digest || !strings.Contains(describe(run), "it is requeued") {
				t.Fatal(describe(run))
			}
			for _, step := range run.Steps {
				if step.Attempt > 1 || step.Restarts > 0 {
					t.Errorf("step %s: attempt %d, %d restarts\n%s", step.Name, step.Attempt, step.Restarts, describe(run))
				}
			}
		})
	}
}

func TestRunOnTheOnlyNodeWaitsForItsRepairAcrossAFailover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		breakDisk, repair := c.startBreakableNode("n1")
		client := c.client(secret)
		c.awaitSchedulable(client, 1)
		breakDisk()
		run := c.submit(client, `{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: [output, "{}"]}}}}`, nil)
		time.Sleep(time.Minute)
		c.stop(c.leader())
		time.Sleep(time.Minute)

		got, err := client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: run.Id})
		if err != nil {
			t.Fatal(err)
		}
		if reason := got.Run.Steps[0].Reason; !strings.HasPrefix(reason, "node n1 is quarantined: cannot write to ") {
			t.Errorf("the step waits because %q\n%s", reason, describe(got.Run))
		}
		response, err := client.Control().ShowCluster(t.Context(), &weirv1.ShowClusterRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if node := response.Nodes[0]; node.State != "quarantined" || !strings.Contains(node.Text, "cannot write to") || !strings.Contains(response.Summary, "repaired") {
			t.Errorf("the console shows %v", response)
		}

		repair()
		repairedAt := time.Now()
		run = c.watch(client, run.Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[0].Attempt != 1 || time.Since(repairedAt) > 30*time.Second {
			t.Errorf("%v after the repair: %s", time.Since(repairedAt), describe(run))
		}
	})
}
