package admin

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
)

func TestRehearsalStaysOutOfTheOriginalStore(t *testing.T) {
	store, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(store, link); err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{store, filepath.Join(store, "new"), filepath.Join(link, "new", "deeper")} {
		err := rehearse(t.Context(), io.Discard, coordinator.Restoring{}, blob.DirectoryURL(store), blob.DirectoryURL(target))
		if err == nil || !strings.Contains(err.Error(), "within the cluster's store") {
			t.Errorf("%s: got %v", target, err)
		}
	}
	for target, want := range map[string]bool{"s3://models/a/b": true, "s3://models/a/": true, "s3://models/ab": false} {
		if got := strings.HasPrefix(storeLocation(target), storeLocation("s3://models/a?region=x")); got != want {
			t.Errorf("%s is within the store: got %v, want %v", target, got, want)
		}
	}
}
