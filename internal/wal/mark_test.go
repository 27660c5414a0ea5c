package wal

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// threeSegments returns the directory of a closed log with entries 1 to 3, each in its own segment.
func threeSegments(t *testing.T) string {
	t.Helper()
	directory := filepath.Join(t.TempDir(), "entries")
	log, err := open(directory, 1, (&faultyDisk{remainingOps: -1}).create)
	if err != nil {
		t.Fatal(err)
	}
	for index := range uint64(3) {
		err = errors.Join(err, log.StoreLog(&raft.Log{Index: index + 1}))
	}
	if err := errors.Join(err, log.Close()); err != nil {
		t.Fatal(err)
	}
	return directory
}

func TestVerifyDetectsLostEntries(t *testing.T) {
	remove := func(index uint64) func(string) error {
		return func(directory string) error { return os.Remove(filepath.Join(directory, segmentName(index))) }
	}
	for name, test := range map[string]struct {
		corrupt  func(directory string) error
		snapshot uint64
		want     error
	}{
		"intact":                      {corrupt: func(string) error { return nil }},
		"last segment is gone":        {corrupt: remove(3), want: ErrDamaged},
		"last segment is cut":         {corrupt: func(d string) error { return os.Truncate(filepath.Join(d, segmentName(3)), 9) }, want: ErrDamaged},
		"first segment is gone":       {corrupt: remove(1), want: ErrDamaged},
		"directory is gone":           {corrupt: os.RemoveAll, snapshot: 2, want: ErrDamaged},
		"snapshot covers the first":   {corrupt: remove(1), snapshot: 1},
		"snapshot covers everything":  {corrupt: os.RemoveAll, snapshot: 3},
		"earlier release had no mark": {corrupt: func(d string) error { return os.Remove(d + watermarkSuffix) }},
		"mark is torn":                {corrupt: func(d string) error { return os.WriteFile(d+watermarkSuffix, []byte("twelve bytes"), 0o600) }},
	} {
		t.Run(name, func(t *testing.T) {
			directory := threeSegments(t)
			if err := test.corrupt(directory); err != nil {
				t.Fatal(err)
			}
			for range 2 { // A second start must not accept what the first rejected.
				log, err := Open(directory)
				if err != nil {
					t.Fatal(err)
				}
				if err := errors.Join(log.Verify(test.snapshot), log.Close()); !errors.Is(err, test.want) {
					t.Fatalf("got %v, want %v", err, test.want)
				}
			}
		})
	}
}

func TestSegmentIsNeverOverwritten(t *testing.T) {
	directory := t.TempDir()
	log, err := Open(directory)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	name := filepath.Join(directory, segmentName(1))
	if err := os.WriteFile(name, []byte("unseen"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := log.StoreLog(&raft.Log{Index: 1}); !errors.Is(err, fs.ErrExist) {
		t.Errorf("got %v, want %v", err, fs.ErrExist)
	}
	if content, err := os.ReadFile(name); string(content) != "unseen" {
		t.Errorf("the segment now has %q, %v", content, err)
	}
}
