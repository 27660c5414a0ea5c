package blob

import (
	"strconv"
	"testing"
)

func TestSyncedDirectoriesAreBounded(t *testing.T) {
	var d directory
	for run := range 2*maxSyncedDirs + 1 {
		dir := "logs/" + strconv.Itoa(run)
		d.syncedDirs.add(dir)
		if !d.syncedDirs.contains(dir) {
			t.Fatalf("%s is missing right after it was added", dir)
		}
	}
	if size := len(d.syncedDirs.dirs); size > maxSyncedDirs {
		t.Errorf("%d directories are remembered, want at most %d", size, maxSyncedDirs)
	}
}
