package coordinator

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// awaitFormat waits until a coordinator has applied the newest log format.
func awaitFormat(ctx context.Context, c *Coordinator) error {
	for ctx.Err() == nil {
		var format uint32
		changed := c.store.Watch(fsm.TopicAll, func(m *state.Machine) { format = m.Format() })
		if format == state.Format {
			return nil
		}
		wait.Until(ctx, changed, time.Time{})
	}
	return context.Cause(ctx)
}

func TestFormatIsRaisedOnceAllCoordinatorsSupportIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		p := newPeers(t)
		defer p.stopAll()
		p.start("a", 1)
		p.start("b", 1)
		_, leader := p.submit(ctx)
		<-time.After(10 * time.Second) // virtual time; c is down and might run an older release
		if leader.store.Format() != state.OldestFormat {
			t.Fatalf("format %d is in force although c has not confirmed it", leader.store.Format())
		}
		p.start("c", 1)
		for id, c := range p.running {
			if err := awaitFormat(ctx, c); err != nil {
				t.Errorf("coordinator %s: %v", id, err)
			}
		}
	})
}

func TestOlderReleaseMayNotJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		p := newPeers(t)
		defer p.stopAll()
		for id := range p.storage {
			p.start(id, 1)
		}
		_, leader := p.submit(ctx)
		if err := awaitFormat(ctx, leader); err != nil {
			t.Fatal(err)
		}
		service := newControlService()
		call := auth.WithCall(context.WithValue(ctx, leaderStateKey{}, leader.currentLeader()), auth.Call{Term: leader.currentTerm()})
		_, err := service.JoinCluster(call, &weirv1.JoinClusterRequest{
			Newcomer: true, Format: state.Format - 1, Coordinator: &weirv1.Coordinator{Id: "d", Address: "d:1", RaftAddress: "d:2"},
		})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("got %v", err)
		}
	})
}

// A coordinator exits when it reads an entry of a newer release, and again after a restart.
func TestCoordinatorExitsOnNewerEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		storage := NewMemoryStorage()
		run := func() (*Coordinator, chan error) {
			p := newPeers(t)
			listener, _ := p.network.Listen("a:1")
			raftListener, _ := p.network.Listen("a:2")
			c, err := New(Config{ID: "a", Peers: []Peer{{ID: "a", Address: "a:1", RaftAddress: "a:2"}}, Token: "s"},
				Network{Listener: listener, RaftListener: raftListener, Dial: p.network.Dial}, storage, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			done := make(chan error, 1)
			go func() { done <- c.Run(ctx) }()
			return c, done
		}
		c, done := run()
		if err := awaitFormat(ctx, c); err != nil {
			t.Fatal(err)
		}
		_, _ = c.node.Propose(ctx, &weirv1.Entry{Format: state.Format + 1})
		if err := <-done; !errors.Is(err, state.ErrNewer) {
			t.Errorf("Run returned %v, want ErrNewer", err)
		}
		if _, done = run(); !errors.Is(<-done, state.ErrNewer) {
			t.Error("the coordinator skipped the newer entry after a restart")
		}
	})
}
