package workdir

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/host/ownfiles"
)

// CheckDisposable returns an error if Clear would delete files that no agent has written. An agent marks its directory, and those
// of earlier releases have left only subdirectories and hidden files there.
func CheckDisposable(path string) error {
	entries, _ := os.ReadDir(path) // Clear reports a directory that cannot be read.
	if slices.ContainsFunc(entries, func(entry fs.DirEntry) bool { return entry.Name() == ownfiles.Marker }) {
		return nil
	}
	for _, entry := range entries {
		if entry.Type().IsRegular() && !strings.HasPrefix(entry.Name(), ".") {
			return fmt.Errorf("--dir: the agent deletes everything in %s, but that has other files, such as %s; name an empty directory", path, entry.Name())
		}
	}
	return nil
}
