package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// TestScalingDoesNotChangeDigest repeatedly changes the numbers of workers and servers of a running job. Each change
// waits for the previous one to take effect.
func TestScalingDoesNotChangeDigest(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	stages := []struct{ workers, servers uint32 }{{4, 0}, {1, 0}, {3, 1}, {0, 3}}
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.network.SetLatency(5 * time.Millisecond)
		c.startNode("n1")
		c.startNode("n2")
		client := c.client(secret)
		c.awaitSchedulable(client, 2)
		run := c.submit(client, withCopies, digitsInputs(t))
		next, workers, servers := 0, 2, 2 // the counts to wait for before applying stages[next]
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			a := update.Run.Steps[1].Assignment
			if next == len(stages) || len(a.GetWorkers()) != workers || len(a.GetServers()) != servers {
				return
			}
			stage := stages[next]
			next++
			request := &weirv1.ScaleRunRequest{Run: "last", Workers: stage.workers, Servers: stage.servers}
			if _, err := client.Control().ScaleRun(t.Context(), request); err != nil {
				t.Error(err)
			}
			if stage.workers > 0 {
				workers = int(stage.workers)
			}
			if stage.servers > 0 {
				servers = int(stage.servers)
			}
		})
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatal(describe(run))
		}
		if a := run.Steps[1].Assignment; next != len(stages) || len(a.Workers) != 3 || len(a.Servers) != 3 {
			t.Errorf("the training ended after %d of %d changes with %v", next, len(stages), a)
		}
		if got := run.Steps[1].Outputs["digest"]; got != digest {
			t.Errorf("digest is %s, without scaling %s", got, digest)
		}
		wantNoRollback(t, run)
	})
}
