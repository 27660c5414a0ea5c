package cli

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
)

// defaultStorage returns the URL of the store below parent, an absolute path, for the coordinator whose data directory
// is coordinatorDirectory. If an earlier release misplaced that store, it stays in use where it is, with a warning:
// the directory may hold other files, or the store of a second cluster, so it cannot be moved automatically.
func defaultStorage(parent, coordinatorDirectory string) (url, warning string) {
	intended := filepath.Join(parent, "storage")
	actual, ok := blob.UnescapedDirectory(intended)
	if !ok || blob.IsStore(intended) || !blob.IsStore(actual) || !hasRaftLog(coordinatorDirectory) {
		return blob.DirectoryURL(intended), ""
	}
	return blob.DirectoryURL(actual), fmt.Sprintf("blob store: an earlier release created it in %s instead of %s, and it is still used there; "+
		"to move it, stop the cluster and copy the first directory to the second", actual, intended)
}

// hasRaftLog reports whether a coordinator of any release has run in a directory.
func hasRaftLog(dir string) bool { return fileExists(filepath.Join(dir, "log.db")) }

// checkFragment rejects a storage URL with '#', which cuts off the rest of the path. Existing clusters have their data
// at the shortened path, so they only log the error.
func checkFragment(url string) error {
	if kept, _, cut := strings.Cut(url, "#"); cut {
		return usageError("--storage %s: '#' starts a URL fragment, so the URL would be truncated to %s; escape '#' as %%23", url, kept)
	}
	return nil
}
