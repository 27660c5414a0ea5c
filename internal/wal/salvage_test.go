package wal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

// lifetime is what one process of release d5192cf2 appended after it had found no segments.
type lifetime struct{ first, last, term uint64 }

func (l lifetime) write(t *testing.T, directory string) {
	t.Helper()
	var content []byte
	for index := l.first; index <= l.last; index++ {
		content, _ = encode(content, &raft.Log{Index: index, Term: l.term}, index-1) // fails only for huge entries
	}
	file, err := os.OpenFile(filepath.Join(directory, segmentName(l.first)), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	_, err = file.Write(content)
	if err := errors.Join(err, file.Truncate(4<<10), file.Close()); err != nil {
		t.Fatal(err)
	}
}

func termsAfterSalvage(t *testing.T, directory string) (terms []uint64, original string) {
	t.Helper()
	original, err := Salvage(directory)
	if err != nil {
		t.Fatal(err)
	}
	log, err := Open(directory)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	for index := log.first; index <= log.last(); index++ {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			t.Fatal(err)
		}
		terms = append(terms, entry.Term)
	}
	return terms, original
}

func TestSalvageKeepsTheNewestHistory(t *testing.T) {
	for name, test := range map[string]struct {
		lifetimes []lifetime
		want      []uint64
	}{
		"never restarted":          {[]lifetime{{1, 3, 1}}, []uint64{1, 1, 1}},
		"overlapping segment":      {[]lifetime{{1, 6, 1}, {3, 4, 2}}, []uint64{1, 1, 2, 2}},
		"overwritten segment":      {[]lifetime{{1, 4, 1}, {3, 7, 2}, {3, 4, 3}}, []uint64{1, 1, 3, 3}},
		"stale later segment":      {[]lifetime{{1, 4, 1}, {5, 8, 1}, {3, 5, 2}}, []uint64{1, 1, 2, 2, 2}},
		"snapshot from the leader": {[]lifetime{{1, 3, 1}, {9, 10, 2}}, []uint64{2, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			directory := filepath.Join(t.TempDir(), specialChars)
			if err := os.Mkdir(directory, 0o700); err != nil {
				t.Fatal(err)
			}
			for _, l := range test.lifetimes {
				l.write(t, directory)
			}
			terms, original := termsAfterSalvage(t, directory)
			if !slices.Equal(terms, test.want) || (original != "") != (len(test.lifetimes) > 1) {
				t.Fatalf("got terms %v and original files %q, want terms %v", terms, original, test.want)
			}
			if _, again := termsAfterSalvage(t, directory); again != "" {
				t.Error("the log was salvaged twice")
			}
			if original == "" {
				return
			}
			// A crash after the original files were renamed.
			if err := errors.Join(os.RemoveAll(directory), os.Remove(directory+watermarkSuffix)); err != nil {
				t.Fatal(err)
			}
			if terms, _ := termsAfterSalvage(t, directory); !slices.Equal(terms, test.want) {
				t.Errorf("after an interrupted salvage: got terms %v, want %v", terms, test.want)
			}
		})
	}
}
