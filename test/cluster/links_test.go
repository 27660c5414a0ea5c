package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
)

// trainWithFailedLink trains on three nodes. At training step 12, the link between the nodes of the two given tasks
// fails. It stays down until the run ends or reports that it is waiting for the link. If tasks is empty, nothing fails.
func trainWithFailedLink(t *testing.T, settings string, tasks ...string) (run *weirv1.Run, waited bool) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.network.SetLatency(20 * time.Millisecond)
		for i := range 3 {
			c.startNode(fmt.Sprint("n", i+1))
		}
		client := c.client(secret)
		c.awaitSchedulable(client, 3)
		settings := strings.ReplaceAll("epochs: 2, replicas: 2, partitions: 3, servers: 3, "+settings, ", ", "\n      ")
		run = c.submit(client, edit.All(trainingSpec, "workers: 2", "", "epochs: 3", settings), digitsInputs(t))
		var repair func()
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			step := update.Run.Steps[1]
			if repair != nil && strings.Contains(step.Reason, "check the network") {
				waited = true
				repair()
			}
			if repair != nil || len(tasks) == 0 || !slices.ContainsFunc(update.Progress, func(p *weirv1.Progress) bool { return p.Version >= 12 }) {
				return
			}
			node := func(part string) string {
				return step.Tasks[slices.IndexFunc(step.Tasks, func(task *weirv1.Task) bool { return strings.Contains(task.Id, part) })].Node
			}
			a, b := node(tasks[0]), node(tasks[1])
			if a == b {
				t.Fatalf("%v share node %s", tasks, a)
			}
			repair = c.network.StallLinks(func(from, to string) bool { return strings.HasPrefix(from, a+"-") && strings.HasPrefix(to, b+"-") })
			t.Cleanup(repair)
		})
		t.Log(describe(run))
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || (len(tasks) > 0 && repair == nil) {
			t.Fatal("the run failed, or ended before the link failed")
		}
	})
	return run, waited
}

func TestTrainingRoutesAroundAFailedLink(t *testing.T) {
	t.Parallel()
	const clipped = ", clip_norm: 0.5"
	digests := make(map[string]string)
	for _, model := range budget.Size([]string{""}, []string{"", clipped}) {
		run, _ := trainWithFailedLink(t, "workers: 2"+model)
		digests[model] = run.Steps[1].Outputs["digest"]
	}
	for i, test := range []struct {
		name, settings, model, a, b string
		waits                       bool
	}{
		{"two servers", "workers: 2, copies: 2", "", "/ps/1/", "/ps/2/", false},
		{"workers and a server", "workers: 2, copies: 2", "", "/worker/0/", "/ps/1/", false},
		{"two servers that exchange norms", "workers: 2, copies: 2", clipped, "/ps/0/", "/ps/2/", false},
		{"workers and the only copy", "workers: 2, copies: 1", "", "/worker/0/", "/ps/1/", false},
		{"the only worker and the only copy", "workers: 1, copies: 1", "", "/worker/0/", "/ps/2/", false},
		{"two only copies that exchange norms", "workers: 2, copies: 1", clipped, "/ps/0/", "/ps/2/", true},
	} {
		t.Run(test.name, func(t *testing.T) {
			if i >= 2 {
				budget.FullOnly(t)
			}
			run, waited := trainWithFailedLink(t, test.settings+test.model, test.a, test.b)
			step := run.Steps[1]
			if got := step.Outputs["digest"]; got != digests[test.model] {
				t.Errorf("digest is %s, without the fault %s", got, digests[test.model])
			}
			wantNoRollback(t, run)
			if waited != test.waits || step.Restarts > 0 {
				t.Errorf("waited for the link: %v, want %v; %d restarts", waited, test.waits, step.Restarts)
			}
		})
	}
}
