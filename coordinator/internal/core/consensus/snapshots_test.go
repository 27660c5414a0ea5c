package consensus

import (
	"bytes"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestSnapshotWithADamagedPositionIsRejected(t *testing.T) {
	for damaged, c := range map[string]struct {
		intact string
		want   uint64
	}{
		`"Index":37`:  {`"Index":37`, 37},
		`"Index":77`:  {`"Index":37`, 20},
		`"Index":35`:  {`"Index":37`, 20},
		`"Term":3`:    {`"Term":2`, 20},
		`"ID":"3-37-`: {`"ID":"2-37-`, 20},
	} {
		directory := t.TempDir()
		writeEmptySnapshot(t, directory, 20)
		meta := filepath.Join(directory, snapshotsDir, writeEmptySnapshot(t, directory, 37), "meta.json")
		content, err := os.ReadFile(meta)
		if err := errors.Join(err, os.WriteFile(meta, bytes.ReplaceAll(content, []byte(c.intact), []byte(damaged)), 0o600)); err != nil {
			t.Fatal(err)
		}
		storage, closeAll, err := OpenStorage(directory, hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		listed, err := storage.Snapshots.List()
		if err := errors.Join(err, closeAll()); err != nil {
			t.Fatal(err)
		}
		if listed[0].Index != c.want {
			t.Errorf("with %s, the newest snapshot has index %d, want %d", damaged, listed[0].Index, c.want)
		}
	}
}

func TestOnlyUnfinishedSnapshotsAreRemoved(t *testing.T) {
	directory := t.TempDir()
	complete := writeEmptySnapshot(t, directory, 20)
	damaged, unfinished := writeEmptySnapshot(t, directory, 30), writeEmptySnapshot(t, directory, 40)
	snapshots := filepath.Join(directory, snapshotsDir)
	for id, suffix := range map[string]string{damaged: damagedSuffix, unfinished: ignoredSuffix} {
		if err := os.Rename(filepath.Join(snapshots, id), filepath.Join(snapshots, id+suffix)); err != nil {
			t.Fatal(err)
		}
	}
	_, closeAll, err := OpenStorage(directory, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	left, err := fs.Glob(os.DirFS(snapshots), "*")
	if err := errors.Join(err, closeAll()); err != nil {
		t.Fatal(err)
	}
	if want := []string{complete, damaged + damagedSuffix}; !slices.Equal(left, want) {
		t.Errorf("the directory has %v, want %v", left, want)
	}
}

func writeEmptySnapshot(t *testing.T, directory string, index uint64) (id string) {
	t.Helper()
	store, err := raft.NewFileSnapshotStoreWithLogger(directory, math.MaxInt, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	sink, err := store.Create(1, index, 2, raft.Configuration{}, 1, nil)
	if err == nil {
		err = sink.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return sink.ID()
}
