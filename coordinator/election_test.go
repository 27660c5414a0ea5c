package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/control/overload"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// withLeader runs three coordinators in virtual time.
func withLeader(t *testing.T, test func(t *testing.T, network *memnet.Network, leaderID string)) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		for _, id := range []string{"c1", "c2", "c3"} {
			stop := start(t, network, id, "", coordinator.NewMemoryStorage())
			defer func() { _ = stop() }() // TestShutdownIsPrompt checks this error.
		}
		leader(t, network)
		<-time.After(5 * time.Second) // A new cluster reopens its connections once.
		test(t, network, leader(t, network))
	})
}

// A regular election starts no earlier than one second after the last heartbeat.
func TestLeaderDisconnectTriggersEarlyElection(t *testing.T) {
	withLeader(t, func(t *testing.T, network *memnet.Network, leaderID string) {
		network.Isolate(leaderID)
		start := time.Now()
		if next, elapsed := leader(t, network), time.Since(start); next == leaderID || elapsed >= 900*time.Millisecond {
			t.Errorf("%s is the leader %v after %s failed, want a new leader within 900ms", next, elapsed, leaderID)
		}
	})
}

func TestOneBrokenConnectionDoesNotDeposeLeader(t *testing.T) {
	withLeader(t, func(t *testing.T, network *memnet.Network, leaderID string) {
		follower := map[string]string{"c1": "c2", "c2": "c3", "c3": "c1"}[leaderID]
		network.Isolate(follower) // It sees the connection close and starts an election that fails.
		<-time.After(700 * time.Millisecond)
		network.Rejoin(follower)
		<-time.After(5 * time.Second)
		if now := leader(t, network); now != leaderID {
			t.Errorf("%s replaced the leader %s, although only %s was disconnected", now, leaderID, follower)
		}
	})
}

// Repeated elections extend the lease, and it returns to normal when they stop.
func TestExtendedLeaseOutlastsSilentFollowers(t *testing.T) {
	withLeader(t, func(t *testing.T, network *memnet.Network, _ string) {
		client := must(t)(control.New(control.Config{Addresses: []string{"c1:1", "c2:1", "c3:1"}, Token: "secret", Dial: network.Dial})).(*control.Client)
		defer client.Close()
		term := func() uint64 {
			return must(t)(client.Control().GetCluster(t.Context(), &weirv1.GetClusterRequest{})).(*weirv1.GetClusterResponse).Term
		}
		survivesStall := func() bool {
			before := term()
			resume := network.StallLinks(func(_, _ string) bool { return true })
			<-time.After(800 * time.Millisecond)
			resume()
			<-time.After(time.Second)
			return term() == before
		}
		<-time.After(overload.Window)
		if survivesStall() {
			t.Fatal("the leader of a healthy cluster kept its lease for 800ms without a quorum")
		}
		survivesStall() // may cause the second election
		if !survivesStall() {
			t.Error("the lease was not extended after two elections")
		}
		<-time.After(overload.Window)
		if survivesStall() {
			t.Error("the lease has not returned to normal")
		}
	})
}
