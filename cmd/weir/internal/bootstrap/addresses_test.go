package bootstrap

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
)

func TestRestartedCoordinatorUsesGivenAddresses(t *testing.T) {
	dir := t.TempDir()
	record := Record{ID: "c2", Join: []string{"old:7070"}}
	if err := errors.Join(WriteSecret(dir, "s"), writeJSON(filepath.Join(dir, recordFile), record)); err != nil {
		t.Fatal(err)
	}
	for _, flag := range []string{"a,b:80", "spent@a, b:80,"} {
		cfg := coordinator.Config{Directory: dir}
		if _, err := (Coordinator{Join: flag}).Configure(t.Context(), &cfg); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(cfg.Join, []string{"a:7070", "b:80", "old:7070"}) || !slices.Equal(cfg.RaftSeeds, []string{"a:7073", "b:83"}) {
			t.Errorf("--join %q: got the addresses %v and the Raft seeds %v", flag, cfg.Join, cfg.RaftSeeds)
		}
	}
}

// startOnNewPorts runs a single coordinator.
func startOnNewPorts(t *testing.T, storage *coordinator.Storage) (address string, stop func()) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	raftListener, raftErr := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(err, raftErr); err != nil {
		t.Fatal(err)
	}
	self := coordinator.Peer{ID: "c1", Address: listener.Addr().String(), RaftAddress: raftListener.Addr().String()}
	c, err := coordinator.New(coordinator.Config{ID: self.ID, Peers: []coordinator.Peer{self}, Token: "s", Profile: "lan"},
		coordinator.Network{Listener: listener, RaftListener: raftListener}, storage, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	return self.Address, func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func TestJoinedAgentFindsMovedCoordinators(t *testing.T) {
	t.Setenv("WEIR_TOKEN", "")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	storage := coordinator.NewMemoryStorage()
	address, stop := startOnNewPorts(t, storage)
	defer func() { stop() }()
	client, err := control.New(control.Config{Addresses: []string{address}, Token: "s"})
	if err != nil {
		t.Fatal(err)
	}
	token, err := client.Control().CreateJoinToken(ctx, &weirv1.CreateJoinTokenRequest{Role: "node"})
	client.Close()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	connect := func(flags Agent) Maintenance {
		t.Helper()
		flags.Dir = dir
		got, maintain, err := flags.Configure(ctx, &agent.Config{Node: "n1", Host: "127.0.0.1", Logger: slog.New(slog.DiscardHandler)})
		if err != nil || !slices.Equal(got.Addresses, []string{address}) {
			t.Fatalf("got %v, %v; want the address %s", got.Addresses, err, address)
		}
		return maintain
	}
	connect(Agent{Join: token.Token + "@" + address})

	stop()
	address, stop = startOnNewPorts(t, storage)
	connect(Agent{Coordinators: address})

	stop()
	address, stop = startOnNewPorts(t, storage)
	connect(Agent{Join: token.Token + "@" + address})
	maintain := connect(Agent{})

	// The agent learns of the next move while it runs.
	stop()
	address, stop = startOnNewPorts(t, storage)
	stopped, stopAgent := context.WithCancel(ctx)
	stopAgent()
	maintain(stopped, func() []string { return []string{address} })
	connect(Agent{})
}

func TestServingDirectoryOfAJoinedNodeSurvivesAMovedStore(t *testing.T) {
	for _, hasJoined := range []bool{true, false} {
		a := Agent{Dir: t.TempDir(), Joined: hasJoined}
		before := a.ServingDir(&agent.Config{Node: "n1", Storage: "file:///old"})
		if after := a.ServingDir(&agent.Config{Node: "n1", Storage: "file:///new"}); (before == after) != hasJoined {
			t.Errorf("joined = %v: got %s, and then %s", hasJoined, before, after)
		}
	}
}
