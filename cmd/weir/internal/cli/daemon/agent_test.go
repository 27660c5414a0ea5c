package daemon

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

func TestStoreCheckAbortsAgentWithWrongStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		var abortErr error
		mark := "cluster/c1/a"
		s := &storeCheck{url: "file:///srv/weir", store: store, mark: func() string { return mark }, abort: func(err error) { abortErr = err }}
		if err := s.check(t.Context()); err == nil || abortErr != nil {
			t.Errorf("first check: got %v, abort %v; want an error but no abort within the grace period", err, abortErr)
		}
		time.Sleep(2 * markGracePeriod)
		if err := s.check(t.Context()); err == nil || abortErr == nil || !strings.Contains(abortErr.Error(), "file:///srv/weir: not the coordinators' blob store") {
			t.Errorf("after the grace period: got %v, abort %v", err, abortErr)
		}
		if err := store.Put(t.Context(), mark, nil); err != nil {
			t.Fatal(err)
		}
		if err := s.check(t.Context()); err != nil {
			t.Errorf("the same store: %v", err)
		}
		mark = "cluster/c2/b"
		if err := s.check(t.Context()); err != nil {
			t.Errorf("check after a leader change: %v", err)
		}
	})
}

// hangingStore is a store whose reads block until their context is done.
type hangingStore struct{ blob.Store }

func (hangingStore) Get(ctx context.Context, _ string, _ int64) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestStoreCheckDoesNotBlockOnHangingStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		abort := func(err error) { t.Errorf("aborted: %v", err) }
		s := &storeCheck{store: hangingStore{}, mark: func() string { return "cluster/c1/a" }, abort: abort}
		start := time.Now()
		if err := s.check(t.Context()); err != nil || time.Since(start) > 2*time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}
