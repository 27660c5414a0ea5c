package coordinator_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// withLeader runs three coordinators in virtual time.
func withLeader(t *testing.T, test func(t *testing.T, network *memnet.Network, leading string)) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		for _, id := range []string{"c1", "c2", "c3"} {
			stop := start(t, network, id, "", coordinator.NewMemoryStorage())
			defer func() { _ = stop() }() // TestCoordinatorEndsSoon is about that.
		}
		leader(t, network)
		<-time.After(5 * time.Second) // A new cluster opens its connections once more.
		test(t, network, leader(t, network))
	})
}

// An ordinary election begins a second after the last heartbeat at the earliest.
func TestLeaderThatHangsUpHasASuccessorEarly(t *testing.T) {
	withLeader(t, func(t *testing.T, network *memnet.Network, leading string) {
		network.Isolate(leading)
		began := time.Now()
		if next, took := leader(t, network), time.Since(began); next == leading || took >= 900*time.Millisecond {
			t.Errorf("%s leads %v after the death of %s", next, took, leading)
		}
	})
}

func TestOneBrokenConnectionDeposesNoLeader(t *testing.T) {
	withLeader(t, func(t *testing.T, network *memnet.Network, leading string) {
		follower := map[string]string{"c1": "c2", "c2": "c3", "c3": "c1"}[leading]
		network.Isolate(follower) // It sees the leader hang up, and stands for election in vain.
		<-time.After(700 * time.Millisecond)
		network.Rejoin(follower)
		<-time.After(5 * time.Second)
		if now := leader(t, network); now != leading {
			t.Errorf("%s leads in the place of %s, which only %s had lost", now, leading, follower)
		}
	})
}
