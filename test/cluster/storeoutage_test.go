package cluster_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
)

// stalledStore blocks requests while it is down, like an S3 client that keeps retrying.
type stalledStore struct {
	blob.Store
	down atomic.Bool
}

func (s *stalledStore) stall(ctx context.Context) {
	for s.down.Load() && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (s *stalledStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	s.stall(ctx)
	return s.Store.Get(ctx, key, limit)
}

func (s *stalledStore) Put(ctx context.Context, key string, content []byte) error {
	s.stall(ctx)
	return s.Store.Put(ctx, key, content)
}

func (s *stalledStore) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	s.stall(ctx)
	return s.Store.List(ctx, prefix)
}

func (s *stalledStore) Touch(ctx context.Context, key string) (bool, error) {
	s.stall(ctx)
	return s.Store.Touch(ctx, key)
}

// newClusterWithStalledStore returns a cluster of one coordinator, and its store, which is still up.
func newClusterWithStalledStore(t *testing.T) (*cluster, *stalledStore) {
	c := newCluster(t, 1)
	c.stop("c1")
	store := &stalledStore{Store: c.blobs}
	c.blobs = store
	c.start(c.peers[0])
	t.Cleanup(func() { store.down.Store(false) })
	time.Sleep(3 * time.Second) // The current log format is not active yet.
	return c, store
}

func TestCallsReportAStoreOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, store := newClusterWithStalledStore(t)
		client := c.client(secret)
		api, run := client.Control(), c.submit(client, longCommand, nil)
		time.Sleep(3 * time.Second)
		store.down.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // one deadline for all calls
		defer cancel()

		_, err := api.ReadAudit(ctx, &weirv1.ReadAuditRequest{})
		wantRefused(t, err, codes.FailedPrecondition, "does not respond")
		_, err = api.StoreObjects(ctx, &weirv1.StoreObjectsRequest{Contents: [][]byte{[]byte("content")}})
		wantRefused(t, err, codes.FailedPrecondition, "does not respond")
		_, err = api.ShowStore(ctx, &weirv1.ShowStoreRequest{})
		wantRefused(t, err, codes.FailedPrecondition, "does not respond")
		logs, err := api.ReadLogs(ctx, &weirv1.ReadLogsRequest{Run: run.Id})
		for err == nil {
			_, err = logs.Recv()
		}
		wantRefused(t, err, codes.FailedPrecondition, "does not respond")
		if _, err := api.GetRun(ctx, &weirv1.GetRunRequest{Run: run.Id}); err != nil {
			t.Errorf("a call that does not need the store: %v", err)
		}
	})
}

// A revocation takes effect without the store, but then a restore could undo it (LA4).
func TestRevocationWarnsDuringAStoreOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, store := newClusterWithStalledStore(t)
		var warnings []string
		client, err := control.New(control.Config{
			Addresses: c.addresses(), Token: secret, Dial: c.network.Host("").Dial, Warn: func(w string) { warnings = append(warnings, w) },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		for _, down := range []bool{false, true} {
			token, err := client.Control().CreateToken(t.Context(), &weirv1.CreateTokenRequest{Person: "user"})
			if err != nil {
				t.Fatal(err)
			}
			store.down.Store(down)
			if _, err := client.Control().RemoveToken(t.Context(), &weirv1.RemoveTokenRequest{Id: token.About.Id}); err != nil {
				t.Fatal(err)
			}
			if (len(warnings) > 0) != down {
				t.Errorf("store down: %v, warnings: %q", down, warnings)
			}
			_, err = c.client(token.Token).Control().GetCaller(t.Context(), &weirv1.GetCallerRequest{})
			wantRefused(t, err, codes.Unauthenticated, "")
		}
	})
}
