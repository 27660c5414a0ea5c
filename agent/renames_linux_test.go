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
func TestLastCheckpointIsKnownByItsRename(t *testing.T) {
	for name, c := range map[string]struct {
		renamed, writtenOn bool
		want               int
	}{"renamed": {true, false, 1}, "written in place": {false, true, 0}, "renamed, then written in place": {true, true, 0}} {
		store, err := blob.Open(t.Context(), "mem://")
		if err != nil {
			t.Fatal(err)
		}
		told := 0
		s := &saver{store: store, folder: t.TempDir(), log: os.Stderr, tell: func(*weirv1.Checkpoint) { told++ }}
		s.place.Step, s.place.Version = "r/s", 1
		s.arrived, s.unwatch = watchRenames(s.folder)
		path := filepath.Join(s.folder, "done")
		if c.renamed {
			write(t, filepath.Join(s.folder, ".done"), "whole")
			if err := os.Rename(filepath.Join(s.folder, ".done"), path); err != nil {
				t.Fatal(err)
			}
		}
		if c.writtenOn {
			write(t, path, "half")
		}
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(time.Minute)); err != nil { // The timestamps must not reveal the rename.
			t.Fatal(err)
		}
		if s.look(t.Context(), true); told != c.want {
			t.Errorf("%s: %d checkpoints were stored", name, told)
		}
		s.close()
	}
}
