package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/exitcode"
)

// DefaultStorage returns the URL of the store below parent, an absolute path, for the coordinator whose data directory
// is coordinatorDirectory. If an earlier release misplaced that store, it stays in use where it is, with a warning:
// the directory may hold other files, or the store of a second cluster, so it cannot be moved automatically.
func DefaultStorage(parent, coordinatorDirectory string) (url, warning string) {
	intended := filepath.Join(parent, "storage")
	actual, ok := blob.UnescapedDirectory(intended)
	if !ok || blob.IsStore(intended) || !blob.IsStore(actual) || !HasRaftLog(coordinatorDirectory) {
		return blob.DirectoryURL(intended), ""
	}
	return blob.DirectoryURL(actual), fmt.Sprintf("blob store: an earlier release created it in %s instead of %s, and it is still used there; "+
		"to move it, stop the cluster and copy the first directory to the second", actual, intended)
}

// HasRaftLog reports whether a coordinator of any release has run in a directory.
func HasRaftLog(dir string) bool { return FileExists(filepath.Join(dir, "log.db")) }

// CheckStorageURL rejects a storage URL with '#', which cuts off the rest of the path. Existing clusters have their data
// at the shortened path, so they only log the error.
func CheckStorageURL(url string) error {
	if kept, _, cut := strings.Cut(url, "#"); cut {
		return exitcode.Usagef("--storage %s: '#' starts a URL fragment, so the URL would be truncated to %s; escape '#' as %%23", url, kept)
	}
	return nil
}

// CheckStorage verifies that the blob store at url can be opened and used.
func CheckStorage(ctx context.Context, url string) error {
	store, err := bucket.Open(ctx, url)
	if err != nil {
		return err
	}
	return errors.Join(blob.Check(ctx, store), store.Close())
}

// FileExists reports whether path names an accessible file or directory.
func FileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
