package blob_test

import (
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/internal/blob"
)

func TestWritesWaitForTheirTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := blob.Open(t.Context(), "file://"+t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		turns := make(blob.Turns, 1)
		endTurn := turns.Take()
		written := make(chan error, 1)
		go func() { written <- store.Put(blob.InTurns(t.Context(), turns), "chunk", []byte("content")) }()
		if err := store.Put(t.Context(), "other", nil); err != nil {
			t.Fatal(err)
		}
		if synctest.Wait(); len(written) > 0 {
			t.Error("a write did not wait for its turn")
		}
		endTurn()
		if err := <-written; err != nil || len(turns) > 0 {
			t.Errorf("error %v, and %d turns are still taken", err, len(turns))
		}
	})
}
