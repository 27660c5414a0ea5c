package worker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// hangingStore takes no ledger until it is told to go on.
type hangingStore struct {
	blob.Store
	goOn chan struct{}
}

func (s hangingStore) PutUnsynced(ctx context.Context, key string, content []byte) error {
	<-s.goOn
	return s.Store.PutUnsynced(ctx, key, content)
}

func TestTrainingGoesOnWhileTheStoreHangs(t *testing.T) {
	config := trainConfig(t)
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, config)
		g.network.SetLatency(100 * time.Millisecond) // The training takes some seconds, so points are due several times.
		store := hangingStore{g.store, make(chan struct{})}
		g.store = store
		last := g.afterCheckpoint(30)
		g.begin(1, 1)
		select {
		case <-last:
		case <-time.After(time.Hour):
			t.Error("the training waits for the store")
		}
		close(store.goOn)
		g.wait()
	})
}
