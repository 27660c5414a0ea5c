package coordinator_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// The name of a new pod may still resolve to the address of its predecessor.
func TestListenAppliesToBothPorts(t *testing.T) {
	peer := coordinator.Peer{ID: "a", Address: "192.0.2.1:0", RaftAddress: "192.0.2.1:0"} // no machine's address (RFC 5737)
	c, err := coordinator.New(coordinator.Config{ID: "a", Peers: []coordinator.Peer{peer}, Token: "s", Listen: "127.0.0.1"},
		coordinator.Network{Dial: memnet.New().Dial}, coordinator.NewMemoryStorage(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Run opens its ports first.
	if err := c.Run(ctx); err != nil {
		t.Error(err)
	}
}

// Like a Kubernetes Service, the test sends new connections to a coordinator that stays up, and leaves existing ones.
func TestRollingRestartFailsNoHTTPRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, ids := memnet.New(), []string{"c1", "c2", "c3"}
		network.SetLatency(5 * time.Millisecond)
		blobs := must(t)(blob.Open(t.Context(), "file://"+t.TempDir())).(blob.Store)
		storage, stops := make(map[string]*coordinator.Storage), make(map[string]func() error)
		for _, id := range ids {
			storage[id] = coordinator.NewMemoryStorage()
			stops[id] = startWith(t, network, id, "", storage[id], blobs)
			defer func() { _ = stops[id]() }() // The restarts below check this error.
		}
		var target atomic.Value
		target.Store(leader(t, network))
		transport := &http.Transport{MaxIdleConnsPerHost: 4, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return tlsDialer(network)(ctx, "", target.Load().(string)+":1")
		}}
		defer transport.CloseIdleConnections()
		ctx, cancel := context.WithCancel(t.Context())
		var users atomic.Int64
		var clients sync.WaitGroup
		defer clients.Wait()
		defer cancel()
		for range 4 {
			clients.Go(func() {
				for ctx.Err() == nil && !t.Failed() {
					user := strings.NewReader(fmt.Sprintf(`{"person": "user%d"}`, users.Add(1))) // A second effect would be a conflict.
					request := must(t)(http.NewRequest(http.MethodPost, "http://c1:1/api/v1/tokens", user)).(*http.Request)
					request.Header = http.Header{"Authorization": {"Bearer secret"}, "Content-Type": {"application/json"}}
					request.GetBody = nil // The transport then cannot hide a failure by retrying.
					response, err := transport.RoundTrip(request)
					if err != nil {
						t.Error(err)
						return
					}
					body, err := io.ReadAll(response.Body)
					response.Body.Close()
					if err != nil || response.StatusCode != http.StatusOK {
						t.Errorf("%s: %s, %v", response.Status, body, err)
					}
					<-time.After(100 * time.Millisecond)
				}
			})
		}
		next := map[string]string{"c1": "c2", "c2": "c3", "c3": "c1"}
		for range ids {
			<-time.After(2 * time.Second) // virtual time under load
			id := target.Load().(string)
			target.Store(next[id])
			if err := stops[id](); err != nil {
				t.Error(err)
			}
			stops[id] = startWith(t, network, id, "", storage[id], blobs)
		}
	})
}
