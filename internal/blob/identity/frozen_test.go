package identity

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/hang"
)

// Lookups in the directory succeed throughout. The clock is virtual.
func TestStoreThatBlocksOnlyWritesHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := Open(t.Context(), Config{URL: blob.DirectoryURL(t.TempDir()), Open: blob.Open})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		store.Bind(Cluster(""))
		thawed := make(chan struct{})
		store.probeWrite = func(string) { <-thawed }
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { store.Watch(ctx) })

		time.Sleep(25 * time.Second)
		if err := store.Fault(); !errors.Is(err, hang.ErrHung) {
			t.Errorf("while frozen: got %v, want ErrHung", err)
		}
		close(thawed)
		time.Sleep(2 * time.Second)
		if err := store.Fault(); err != nil {
			t.Errorf("after the thaw: %v", err)
		}
		cancel()
		wg.Wait()
	})
}
