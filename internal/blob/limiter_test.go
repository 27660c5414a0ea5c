package blob_test

import (
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/internal/blob"
)

func TestWritesWaitForCPULimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := blob.Open(t.Context(), "file://"+t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		limiter := make(blob.CPULimiter, 1)
		release := limiter.Acquire()
		written := make(chan error, 1)
		go func() { written <- store.Put(blob.WithCPULimiter(t.Context(), limiter), "chunk", []byte("content")) }()
		if err := store.Put(t.Context(), "other", nil); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(written) > 0 {
			t.Error("a write did not wait for the limiter")
		}
		release()
		if err := <-written; err != nil || len(limiter) > 0 {
			t.Errorf("got error %v with %d slots still held", err, len(limiter))
		}
	})
}
