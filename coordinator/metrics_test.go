package coordinator_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// hashicorp/raft selects its metrics library by build tag, and CollectRaft must register with the same one.
func TestLeaderExportsStateAndRaftMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		if err := coordinator.CollectRaft(registry); err != nil {
			t.Fatal(err)
		}
		network := memnet.New()
		listen := func(address string) net.Listener {
			l, err := network.Listen(address)
			if err != nil {
				t.Fatal(err)
			}
			return l
		}
		c, err := coordinator.New(coordinator.Config{
			ID: "c1", Token: "secret", Registry: registry,
			Peers: []coordinator.Peer{{ID: "c1", Address: "c1:1", RaftAddress: "c1:2"}},
		}, coordinator.Network{Listener: listen("c1:1"), RaftListener: listen("c1:2"), Dial: network.Dial}, coordinator.NewMemoryStorage(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		const isLeader = "# HELP weir_raft_is_leader 1 if this coordinator is the leader, otherwise 0.\n# TYPE weir_raft_is_leader gauge\nweir_raft_is_leader "
		expectLeader := func(value string) {
			t.Helper()
			if err := testutil.GatherAndCompare(registry, strings.NewReader(isLeader+value+"\n"), "weir_raft_is_leader"); err != nil {
				t.Error(err)
			}
		}
		notReady := func() (reasons []string) {
			for _, check := range c.Checks() {
				if err := check.Fails(); err != nil {
					reasons = append(reasons, check.Name+": "+err.Error())
				}
			}
			return reasons
		}
		expectLeader("0")
		if reasons := notReady(); len(reasons) == 0 || reasons[0] != "log: the Raft log is not open yet" {
			t.Errorf("failed checks before Run: %q, want the log check first", reasons)
		}

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			if err := c.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		leader(t, network)
		expectLeader("1")
		if reasons := notReady(); reasons != nil {
			t.Errorf("the leader is not ready: %q", reasons)
		}
		if n, err := testutil.GatherAndCount(registry, "raft_boltdb_free_page_bytes"); err != nil || n > 0 {
			t.Errorf("a gauge that nothing sets is exported: %v", err)
		}
		for _, name := range []string{
			"raft_commit_seconds", "raft_fsm_apply_seconds", "raft_boltdb_store_logs_seconds", "weir_nodes", "weir_runs", "weir_steps",
		} {
			if n, err := testutil.GatherAndCount(registry, name); err != nil || n == 0 {
				t.Errorf("metric %s is missing: %v", name, err)
			}
		}
		cancel()
		running.Wait()
	})
}
