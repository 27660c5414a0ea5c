package blob_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

// Delete removes empty directories without disturbing concurrent writers.
func TestDeleteRemovesEmptyDirectories(t *testing.T) {
	dir := t.TempDir()
	open := func() blob.Store {
		store, err := blob.Open(t.Context(), "file://"+dir)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { store.Close() })
		return store
	}
	var writers sync.WaitGroup
	for w := range 8 {
		store := open() // a separate Store, as in another process
		writers.Go(func() {
			for i := range 200 {
				key := fmt.Sprintf("checkpoints/run/%d/%d-%d", i%3, w, i)
				if created, err := store.Create(t.Context(), key, []byte("x")); err != nil || !created {
					t.Errorf("create %s: %v, %v", key, created, err)
				}
				if err := store.Delete(t.Context(), key); err != nil {
					t.Errorf("delete %s: %v", key, err)
				}
			}
		})
	}
	writers.Wait()
	if remaining, err := filepath.Glob(filepath.Join(dir, "[a-z]*")); err != nil || len(remaining) > 0 {
		t.Errorf("leftover directories: %v, %v", remaining, err)
	}
	if _, err := os.Stat(dir); err != nil {
		t.Errorf("stat the root directory: %v", err)
	}
}
