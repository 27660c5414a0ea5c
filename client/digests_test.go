package client

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/blob/digestcache"
)

func TestUnchangedFileIsHashedOnce(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	path, content := filepath.Join(t.TempDir(), "day.csv"), make([]byte, digestcache.MinBytes)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	tomorrow := time.Now().Add(24 * time.Hour)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(tomorrow))
		var hashed atomic.Int64
		for range 2 {
			file, err := hashFile(t.Context(), path, &hashed)
			if err != nil || file.Sha256 != cas.Digest(content) || file.Bytes != uint64(len(content)) {
				t.Fatalf("got %v, %v", file, err)
			}
		}
		if hashed.Load() != int64(len(content)) {
			t.Errorf("two submissions hashed %d bytes of a file with %d", hashed.Load(), len(content))
		}
	})
}
