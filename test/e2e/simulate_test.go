package e2e

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"testing"
)

// TestQueueSimulateReplaysHistory checks that 'weir queue simulate history' counts each step and array task once, and
// replays them on the cluster's nodes.
func TestQueueSimulateReplaysHistory(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	type comparison struct {
		Jobs, Nodes int
		Results     []struct {
			Policy string
			Waits  struct{ Jobs int }
		}
	}
	replay := func() (simulated comparison) {
		r := c.weir(t, "queue", "simulate", "history", "-o", "json")
		if err := json.Unmarshal([]byte(r.stdout), &simulated); err != nil {
			t.Fatalf("weir queue simulate history: %+v", r)
		}
		return simulated
	}
	hello := filepath.Join("..", "..", "examples", "hello", "hello.yaml")
	c.mustSucceed(t, hello, "--fresh")
	before := replay()
	c.mustSucceed(t, hello, "--fresh")
	if r := c.weir(t, "sbatch", "--wait", "--array=1-3", "--output=/dev/null", "--wrap=true"); r.code != 0 {
		t.Fatalf("weir sbatch: %+v", r)
	}
	after := replay()
	if after.Jobs != before.Jobs+5 || after.Nodes != 1 {
		t.Errorf("%d jobs on %d nodes, want 2 steps and 3 tasks more than %d on one node", after.Jobs, after.Nodes, before.Jobs)
	}
	var policies []string
	for _, result := range after.Results {
		policies = append(policies, result.Policy)
		if result.Waits.Jobs < 7 {
			t.Errorf("%s has run %d jobs", result.Policy, result.Waits.Jobs)
		}
	}
	if want := []string{"recorded", "fcfs", "backfill", "defaults"}; !slices.Equal(policies, want) {
		t.Errorf("policies %q, want %q", policies, want)
	}
}
