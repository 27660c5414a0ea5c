package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/weir-ml/weir/internal/wal"
)

func readEntries(t *testing.T, log raft.LogStore) (entries []string) {
	t.Helper()
	first, err := log.FirstIndex()
	last, lastErr := log.LastIndex()
	if err := errors.Join(err, lastErr); err != nil {
		t.Fatal(err)
	}
	for index := first; index <= last && last > 0; index++ {
		entry := new(raft.Log)
		if err := log.GetLog(index, entry); err != nil {
			t.Fatalf("entry %d of %d to %d: %v", index, first, last, err)
		}
		entries = append(entries, fmt.Sprint(entry.Index, entry.Term, entry.Type, entry.AppendedAt.UnixNano(), string(entry.Data)))
	}
	return entries
}

// legacyDir returns a copy of a data directory of the first release, with its entries and term.
func legacyDir(t *testing.T) (directory string, entries []string, term uint64) {
	t.Helper()
	directory = t.TempDir()
	copyFile(t, "../../../../test/cluster/testdata/format-1/coordinator/log.db", filepath.Join(directory, legacyFile))
	bolt, err := openBolt(directory, legacyFile)
	if err != nil {
		t.Fatal(err)
	}
	defer bolt.Close()
	if term, err = bolt.GetUint64([]byte("CurrentTerm")); err != nil || term == 0 {
		t.Fatalf("term %d, %v", term, err)
	}
	return directory, readEntries(t, bolt), term
}

// Migration copies the whole log, wherever an earlier attempt was interrupted, and then locks the first release out.
func TestLegacyLogIsMigrated(t *testing.T) {
	for _, copied := range []int{-1, 0, 1, 10, 1000} { // entries copied by the earlier attempt; -1 for no attempt
		directory, want, term := legacyDir(t)
		if copied >= 0 {
			partial, err := wal.Open(filepath.Join(directory, entriesDir))
			if err != nil {
				t.Fatal(err)
			}
			for i := range min(copied, len(want)) {
				if err := partial.StoreLog(&raft.Log{Index: uint64(i) + 1}); err != nil {
					t.Fatal(err)
				}
			}
			if err := partial.Close(); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 { // First migrate, then reopen.
			storage, closeAll, err := OpenStorage(directory, hclog.NewNullLogger())
			if err != nil {
				t.Fatal(err)
			}
			if got := readEntries(t, storage.Logs); !slices.Equal(got, want) {
				t.Errorf("got %d entries after an attempt that copied %d, want %d", len(got), copied, len(want))
			}
			if got, err := storage.Stable.GetUint64([]byte("CurrentTerm")); got != term || err != nil {
				t.Errorf("term %d, %v, want %d", got, err, term)
			}
			if err := closeAll(); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := openBolt(directory, legacyFile); err == nil {
			t.Error("the first release can still open the directory")
		}
	}
}

func TestFailedMigrationKeepsLegacyLog(t *testing.T) {
	directory, want, _ := legacyDir(t)
	name := filepath.Join(directory, legacyFile)
	bolt, err := bbolt.Open(name, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(bolt.Update(func(tx *bbolt.Tx) error {
		logs := tx.Bucket([]byte("logs"))
		last, _ := logs.Cursor().Last()
		return logs.Put(bytes.Clone(last), []byte("no entry"))
	}), bolt.Close())
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err = OpenStorage(directory, hclog.NewNullLogger()); err == nil {
		t.Fatal("a corrupt log was migrated")
	}
	if bolt, err = bbolt.Open(name, 0o600, nil); err != nil {
		t.Fatal(err)
	}
	defer bolt.Close()
	err = bolt.View(func(tx *bbolt.Tx) error {
		if remaining := tx.Bucket([]byte("logs")).Stats().KeyN; remaining != len(want) {
			t.Errorf("%d entries are left of %d", remaining, len(want))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(directory, entriesDir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the partial copy was not removed: %v", err)
	}
}

// A follower of the first release that installed a snapshot may have old entries, a gap, and then the entries after the
// snapshot.
func TestMigrationDropsEntriesBeforeGap(t *testing.T) {
	from := raft.NewInmemStore()
	for _, index := range []uint64{1, 2, 3, 7, 8, 9} {
		if err := from.StoreLog(&raft.Log{Index: index}); err != nil {
			t.Fatal(err)
		}
	}
	to, err := wal.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	if err := copyEntries(to, from); err != nil {
		t.Fatal(err)
	}
	if first, err := to.FirstIndex(); first != 7 || err != nil || len(readEntries(t, to)) != 3 {
		t.Errorf("the log starts at entry %d, %v; want entries 7 to 9", first, err)
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(to, content, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}
