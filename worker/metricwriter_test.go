package worker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// hangingStore blocks ledger writes until unblock is closed.
type hangingStore struct {
	blob.Store
	unblock chan struct{}
}

func (s hangingStore) PutUnsynced(ctx context.Context, key string, content []byte) error {
	<-s.unblock
	return s.Store.PutUnsynced(ctx, key, content)
}

func TestTrainingContinuesWhileStoreHangs(t *testing.T) {
	config := trainConfig(t)
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, config)
		g.network.SetLatency(100 * time.Millisecond) // The job then takes several seconds, so several metric writes are due.
		store := hangingStore{g.store, make(chan struct{})}
		g.store = store
		last := g.afterCheckpoint(30)
		g.begin(1, 1)
		select {
		case <-last:
		case <-time.After(time.Hour):
			t.Error("the job is blocked on the store")
		}
		close(store.unblock)
		g.wait()
	})
}
