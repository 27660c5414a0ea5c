package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// A command may write, rename and exit within one tick of the file system's clock.
func TestFinalCheckpointIsDetectedByRename(t *testing.T) {
	for name, c := range map[string]struct {
		renamed, modifiedLater bool
		want                   int
	}{"renamed": {true, false, 1}, "written in place": {false, true, 0}, "renamed, then written in place": {true, true, 0}} {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		numUploads := 0
		s := &checkpointUploader{store: store, dir: t.TempDir(), log: os.Stderr, onCheckpoint: func(*weirv1.Checkpoint) { numUploads++ }}
		s.location.Step, s.location.Version = "r/s", 1
		s.creationOf, s.unwatch = watchRenames(s.dir)
		path := filepath.Join(s.dir, "done")
		if c.renamed {
			writeInput(t, filepath.Join(s.dir, ".done"), "whole")
			if err := os.Rename(filepath.Join(s.dir, ".done"), path); err != nil {
				t.Fatal(err)
			}
		}
		if c.modifiedLater {
			writeInput(t, path, "half")
		}
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(time.Minute)); err != nil { // The timestamps must not reveal the rename.
			t.Fatal(err)
		}
		s.scan(t.Context(), true)
		if numUploads != c.want {
			t.Errorf("%s: %d checkpoints were stored", name, numUploads)
		}
		s.close()
	}
}
