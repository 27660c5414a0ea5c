package consensus

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/metrics"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// raftGroup is three voters in virtual time.
type raftGroup struct {
	t       *testing.T
	network *memnet.Network
	leaders chan *raftMember // receives a member when it starts to serve a term
}

type raftMember struct {
	*Node
	// While held points to an open channel, responses that the member has received are not passed to Raft.
	held  atomic.Pointer[chan struct{}]
	dials atomic.Int64
}

type heldConn struct {
	net.Conn
	member *raftMember
}

func (c heldConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if held := c.member.held.Load(); held != nil {
		<-*held
	}
	return n, err
}

// withRaftGroup calls test with a leader whose lease is extended, as it is under overload.
func withRaftGroup(t *testing.T, test func(t *testing.T, g *raftGroup, leader *raftMember)) {
	synctest.Test(t, func(t *testing.T) {
		g := &raftGroup{t: t, network: memnet.New(), leaders: make(chan *raftMember, 16)}
		for _, id := range []string{"a", "b", "c"} {
			g.start(id, NewMemoryStorage())
		}
		leader := <-g.leaders
		setLease(leader.raft, time.Minute)
		test(t, g, leader)
	})
}

func (g *raftGroup) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *raftGroup) start(id string, storage *Storage) {
	m, ring := new(raftMember), keyring.New("secret")
	certs, err := keyring.NewCertificates(id, "", "", ring, []string{id}, slog.New(slog.DiscardHandler))
	g.must(err)
	cfg := Config{Self: Peer{ID: id, RaftAddress: id + ":2"}, Profile: "local", Dial: func(ctx context.Context, address string) (net.Conn, error) {
		m.dials.Add(1)
		conn, err := g.network.Host(id).Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return heldConn{conn, m}, nil
	}}
	for _, voter := range []string{"a", "b", "c"} {
		cfg.Peers = append(cfg.Peers, Peer{ID: voter, RaftAddress: voter + ":2"})
	}
	m.Node = New(cfg, storage, fsm.New(changefeed.New(), nil), ring, certs, metrics.New(nil), slog.New(slog.DiscardHandler))
	listener, err := g.network.Listen(cfg.Self.RaftAddress)
	g.must(err)
	closeRaft, err := m.Open(g.t.Context(), listener)
	g.must(err)
	var leading sync.WaitGroup
	leading.Go(func() { m.Lead(g.t.Context(), func(context.Context) { g.leaders <- m }) })
	g.t.Cleanup(func() { leading.Wait(); g.must(closeRaft()) })
}

// depose cuts the leader and the host "joining" off from the other voters, and returns when those have committed an entry.
func (g *raftGroup) depose(leader *raftMember) {
	inMinority := func(host string) bool { return host == leader.cfg.Self.ID || host == "joining" }
	g.t.Cleanup(g.network.StallLinks(func(a, b string) bool { return inMinority(a) && !inMinority(b) }))
	_, err := (<-g.leaders).Propose(g.t.Context(), &weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: new(weirv1.Coordinators)}})
	g.must(err)
	if leader.raft.State() != raft.Leader {
		g.t.Fatal("the old leader has stepped down, so the test shows nothing")
	}
}

func (m *raftMember) verify(t *testing.T) error {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	return m.VerifyLeader(ctx)
}

func TestNonVoterDoesNotConfirmRead(t *testing.T) {
	withRaftGroup(t, func(t *testing.T, g *raftGroup, leader *raftMember) {
		storage := NewMemoryStorage()
		g.must(storage.Stable.SetUint64([]byte("CurrentTerm"), 1)) // It then neither bootstraps nor calls the API to join.
		g.start("joining", storage)
		g.must(leader.raft.AddNonvoter("joining", "joining:2", 0, 0).Error())
		g.must(leader.verify(t))
		g.depose(leader)
		if leader.verify(t) == nil {
			t.Error("a deposed leader served a read")
		}
	})
}

func TestEarlierHeartbeatDoesNotConfirmRead(t *testing.T) {
	withRaftGroup(t, func(t *testing.T, g *raftGroup, leader *raftMember) {
		g.must(leader.verify(t))
		<-time.After(time.Second) // virtual time, in which all connections are opened
		held := make(chan struct{})
		leader.held.Store(&held)
		var reads sync.WaitGroup
		reads.Go(func() { _ = leader.verify(t) }) // It precedes the next term, so either result is correct.
		synctest.Wait()
		g.depose(leader)
		reads.Go(func() {
			if leader.verify(t) == nil {
				t.Error("a deposed leader served a read")
			}
		})
		synctest.Wait()
		close(held)
		reads.Wait()
	})
}

func TestReadsWithSilentFollowerNeedNoEntriesOrConnections(t *testing.T) {
	withRaftGroup(t, func(t *testing.T, g *raftGroup, leader *raftMember) {
		follower := map[string]string{"a": "b", "b": "c", "c": "a"}[leader.cfg.Self.ID]
		g.network.Stall(follower)
		defer g.network.Resume(follower)
		index, dials := leader.raft.LastIndex(), leader.dials.Load()
		var readers sync.WaitGroup
		for range 10 {
			readers.Go(func() {
				for range 20 {
					if err := leader.verify(t); err != nil {
						t.Error(err)
					}
				}
			})
		}
		readers.Wait()
		if entries, dials := leader.raft.LastIndex()-index, leader.dials.Load()-dials; entries > 0 || dials > 2*raftPool {
			t.Errorf("200 reads caused %d entries and %d connections", entries, dials)
		}
	})
}
