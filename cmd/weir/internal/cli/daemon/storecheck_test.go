package daemon

import (
	"context"
	"strings"
	"sync/atomic"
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

func TestOutdatedCopyOfTheStoreIsAFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		var mark atomic.Value
		s := &storeCheck{store: store, mark: func() string { return mark.Load().(string) }}
		go s.watch(t.Context())
		for _, step := range []struct {
			name, mark          string
			isStored, wantFault bool
		}{
			{"the first leader", "cluster/c1/a", true, false},
			{"a clean-up deletes its marker", "cluster/c1/a", false, false},
			{"the next leader has another store", "cluster/c2/b", false, true},
			{"a leader with this store returns", "cluster/c1/c", true, false},
		} {
			err := store.Delete(t.Context(), step.mark)
			if step.isStored {
				err = store.Put(t.Context(), step.mark, nil)
			}
			mark.Store(step.mark)
			time.Sleep(2 * markGracePeriod)
			if (s.fault() != nil) != step.wantFault || err != nil {
				t.Errorf("%s: fault %v, error %v", step.name, s.fault(), err)
			}
		}
	})
}
