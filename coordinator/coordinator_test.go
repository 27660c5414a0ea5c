package coordinator_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// start runs one coordinator of the cluster c1, c2, c3, and returns a function that stops it.
func start(t *testing.T, network *memnet.Network, id, directory string, storage *coordinator.Storage) (stop func() error) {
	t.Helper()
	blobs, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return startWith(t, network, id, directory, storage, blobs)
}

func startWith(t *testing.T, network *memnet.Network, id, directory string, storage *coordinator.Storage, blobs blob.Store) (stop func() error) {
	t.Helper()
	return startConfig(t, network, coordinator.Config{ID: id, Token: "secret", Directory: directory, Peers: peersOf("c1", "c2", "c3")}, storage, blobs)
}

func peersOf(ids ...string) (peers []coordinator.Peer) {
	for _, id := range ids {
		peers = append(peers, coordinator.Peer{ID: id, Address: id + ":1", RaftAddress: id + ":2"})
	}
	return peers
}

func startConfig(t *testing.T, network *memnet.Network, cfg coordinator.Config, storage *coordinator.Storage, blobs blob.Store) (stop func() error) {
	t.Helper()
	id := cfg.ID
	listen := func(port string) net.Listener {
		l, err := network.Listen(id + port)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	c, err := coordinator.New(cfg,
		coordinator.Network{Listener: listen(":1"), RaftListener: listen(":2"), Dial: network.Host(id).Dial}, storage, blobs, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { err = c.Run(ctx) })
	return func() error { cancel(); running.Wait(); return err }
}

// tlsDialer returns a dial function that uses TLS, as remote clients must, even for http:// URLs.
func tlsDialer(network *memnet.Network) func(ctx context.Context, _, address string) (net.Conn, error) {
	dialer := pki.Dialer{Keys: pki.KeyringOf("secret"), Protocols: []string{"http/1.1"}, Dial: network.Dial}
	return func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Connect(ctx, address) }
}

func leader(t *testing.T, network *memnet.Network) string {
	t.Helper()
	client, err := control.New(control.Config{Addresses: []string{"c1:1", "c2:1", "c3:1"}, Token: "secret", Dial: network.Dial})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cluster, err := client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range cluster.Coordinators {
		if c.Leader {
			return c.Id
		}
	}
	t.Fatal("no coordinator is the leader")
	return ""
}

// A coordinator must shut down promptly in every Raft state.
func TestShutdownIsPrompt(t *testing.T) {
	const maxShutdown = 8 * time.Second
	stopSoon := func(t *testing.T, name string, stop func() error) {
		t.Helper()
		startedAt := time.Now()
		if err := stop(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if elapsed := time.Since(startedAt); elapsed > maxShutdown {
			t.Errorf("%s took %v", name, elapsed)
		}
	}
	t.Run("alone, without a quorum", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			stop := start(t, memnet.New(), "c1", "", coordinator.NewMemoryStorage())
			<-time.After(10 * time.Second) // virtual time, during which its elections fail
			stopSoon(t, "candidate", stop)
		})
	})
	t.Run("immediately after start", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			stopSoon(t, "newcomer", start(t, memnet.New(), "c1", "", coordinator.NewMemoryStorage()))
		})
	})
	t.Run("partitioned leader", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			network := memnet.New()
			stops := make(map[string]func() error)
			for _, id := range []string{"c1", "c2", "c3"} {
				stops[id] = start(t, network, id, "", coordinator.NewMemoryStorage())
			}
			id := leader(t, network)
			network.Isolate(id)
			stopSoon(t, "leader", stops[id])
			delete(stops, id)
			for id, stop := range stops {
				stopSoon(t, id, stop)
			}
		})
	})
}

func TestDataDirectoryIsLocked(t *testing.T) {
	directory, network := t.TempDir(), memnet.New()
	stop := start(t, network, "c1", directory, nil)
	// Once the server responds, it holds the directory lock.
	conn, err := network.Dial(t.Context(), "c1:1")
	if err == nil {
		_, err = io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n")
	}
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	second := start(t, network, "c2", directory, nil)
	if err := second(); err == nil || !strings.Contains(err.Error(), "in use by another coordinator") {
		t.Errorf("second coordinator: %v", err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestPortInUseIsReported(t *testing.T) {
	occupied, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer occupied.Close()
	peer := coordinator.Peer{ID: "a", Address: occupied.Addr().String(), RaftAddress: "127.0.0.1:0"}
	c, err := coordinator.New(coordinator.Config{ID: "a", Peers: []coordinator.Peer{peer}, Token: "s", Directory: t.TempDir()},
		coordinator.Network{}, nil, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Run(t.Context()); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("got %v", err)
	}
}

// hangingStore is a blob store whose Touch blocks until it is canceled.
type hangingStore struct{ blob.Store }

func (hangingStore) Touch(ctx context.Context, _ string) (bool, error) {
	<-ctx.Done()
	return false, context.Cause(ctx)
}

func TestUnresponsiveStoreIsReportedToCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		blobs, err := blob.Open(t.Context(), "file://"+t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"c1", "c2", "c3"} {
			stop := startWith(t, network, id, t.TempDir(), nil, hangingStore{blobs})
			defer func() {
				if err := stop(); err != nil {
					t.Error(err)
				}
			}()
		}
		leader(t, network)
		cluster, err := control.New(control.Config{Addresses: []string{"c1:1", "c2:1", "c3:1"}, Token: "secret", Dial: network.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer cluster.Close()
		file := filepath.Join(t.TempDir(), "a.csv")
		if err := os.WriteFile(file, []byte("x\n1\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		_, err = client.StoreData(t.Context(), cluster.Control(), []string{file}, nil)
		if elapsed := time.Since(start); err == nil || !strings.Contains(err.Error(), "is waiting for the blob store") || elapsed > 2*time.Minute {
			t.Errorf("after %v: %v", elapsed, err)
		}
	})
}
