package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/wal"
)

// Names in the data directory, which also holds the snapshots.
const (
	// entriesDir holds the write-ahead log.
	entriesDir = "entries"
	// votesFile holds the term and vote. Its file lock protects the whole directory.
	votesFile = "votes.db"
	// legacyFile held the log, term and vote in the first release. migrate replaces it with a note that locks that
	// release out.
	legacyFile = "log.db"
)

// Storage holds a coordinator's Raft log, votes and snapshots.
type Storage struct {
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	// Canary performs a small synced write. It is nil for storage that cannot hang.
	Canary func() error
	// TryRoom returns an error if this many bytes cannot be written. It is nil for storage that cannot fill up.
	TryRoom func(bytes int64) error

	entries *wal.Log // nil unless the log is on disk
}

// NewMemoryStorage returns an in-memory Storage for tests. A coordinator can be restarted on it.
func NewMemoryStorage() *Storage {
	logs := raft.NewInmemStore()
	return &Storage{Logs: logs, Stable: logs, Snapshots: raft.NewInmemSnapshotStore()}
}

// OpenStorage opens and locks the data directory, and migrates or repairs the log if necessary. The returned function
// closes the storage.
func OpenStorage(directory string, logger hclog.Logger) (_ *Storage, _ func() error, err error) {
	if err := os.MkdirAll(directory, 0o700); err != nil {
		return nil, nil, fmt.Errorf("coordinator: data directory: %w", err)
	}
	var closers []func() error
	closeAll := func() (err error) {
		for _, closeOne := range closers {
			err = errors.Join(err, closeOne())
		}
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("coordinator: %w", err), closeAll())
		}
	}()
	votes := filepath.Join(directory, votesFile)
	if err := checksum.Unseal(votes); err != nil {
		return nil, nil, withReplacementAdvice(err)
	}
	stableStore, err := openBolt(directory, votesFile)
	if err != nil {
		return nil, nil, err
	}
	closers = append(closers, func() error {
		checksum.Seal(votes) // Every write is complete, and the file's lock is still held.
		return stableStore.Close()
	})
	if err := migrate(directory, stableStore); err != nil {
		return nil, nil, err
	}
	original, err := wal.Salvage(filepath.Join(directory, entriesDir))
	if err != nil {
		return nil, nil, fmt.Errorf("repair log in %s: %w", directory, err)
	} else if original != "" {
		logger.Error("an earlier release lost log entries at each restart, because the path contains '[' or '\\'; continuing with its newest state",
			"original_files", original)
	}
	entries, err := wal.Open(filepath.Join(directory, entriesDir))
	if errors.Is(err, wal.ErrDamaged) {
		err = withReplacementAdvice(err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open log in %s: %w", directory, err)
	}
	closers = append([]func() error{entries.Close}, closers...) // Release the lock last.
	if err := tidySnapshots(directory, logger); err != nil {
		return nil, nil, fmt.Errorf("check snapshots: %w", err)
	}
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(directory, keptSnapshots, logger)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshots: %w", err)
	}
	canary, closeCanary, err := newCanary(directory)
	if err != nil {
		return nil, nil, fmt.Errorf("data directory: %w", err)
	}
	closers = append([]func() error{closeCanary}, closers...)
	return &Storage{
		Logs: entries, Stable: stableStore, Snapshots: sealedSnapshots{snapshots, directory},
		Canary: canary, TryRoom: newSpaceProbe(directory), entries: entries,
	}, closeAll, nil
}

// withReplacementAdvice adds the remedy for a data directory that cannot be used, not even for a restore.
func withReplacementAdvice(err error) error {
	return fmt.Errorf("%w; if the other coordinators have quorum, remove this one and re-add it with an empty data directory; "+
		"otherwise run 'weir admin restore' with an empty one", err)
}

// verify returns an error if the log and the snapshots lack entries that this coordinator has stored.
func (s *Storage) verify() error {
	if s.entries == nil {
		return nil
	}
	snapshots, err := s.Snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	newest := uint64(0)
	if len(snapshots) > 0 {
		newest = snapshots[0].Index
	}
	if err := s.entries.Verify(newest); err != nil {
		return fmt.Errorf("%w; if the other coordinators have quorum, remove this one and re-add it with an empty data directory; "+
			"otherwise run 'weir admin restore'", err)
	}
	last, _ := s.entries.LastIndex() // It is in memory.
	if _, err := s.Stable.GetUint64([]byte("CurrentTerm")); last > 0 && errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return withReplacementAdvice(errors.New(votesFile + " is lost, so this coordinator could vote twice in a term"))
	}
	return nil
}

// AcceptLoss lets a restore continue from this storage, even if its log has lost entries or its state has diverged.
func (s *Storage) AcceptLoss() error {
	if err := s.Stable.SetUint64(divergedKey, 0); err != nil {
		return err
	}
	if s.entries == nil {
		return nil
	}
	return s.entries.AcceptLoss()
}

// openBolt opens a raft-boltdb file. It fails if another process holds the file for longer than lockTimeout.
func openBolt(directory, name string) (*raftboltdb.BoltStore, error) {
	store, err := raftboltdb.New(raftboltdb.Options{
		Path: filepath.Join(directory, name), BoltOptions: &bbolt.Options{Timeout: lockTimeout},
	})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("data directory %s is in use by another coordinator", directory)
	} else if err != nil {
		return nil, fmt.Errorf("open %s: %w", filepath.Join(directory, name), err)
	}
	return store, nil
}

// The first release kept entries, term and vote in one file. Migration copies them, and commits by atomically replacing
// that file with a note. Until then the old file is authoritative and any partial copy is discarded, so an interrupted
// migration is harmless. The note stops the first release from bootstrapping a new cluster in the directory.

// migrationNote explains to an operator why an older release rejects the directory. It must not change, because
// isMigrationNote compares it byte for byte.
const migrationNote = `The log of this coordinator lies in the folder "entries" and in the file "votes.db".
Releases of Weir before that cannot read it and refuse this file: "invalid database". Install the newer release again.
`

// copyBytes is the approximate size of a batch of migrated entries.
const copyBytes = 4 << 20

// migrate converts the log of the first release, if there is one. The caller must hold the directory lock.
func migrate(directory string, votes *raftboltdb.BoltStore) error {
	name := filepath.Join(directory, legacyFile)
	migrated, err := isMigrationNote(name)
	if err != nil || migrated {
		return err
	}
	entries := filepath.Join(directory, entriesDir)
	info, err := os.Stat(name)
	_, entriesErr := os.Stat(entries)
	isDamagedNote := err == nil && entriesErr == nil && info.Size() <= int64(len(migrationNote)) // No database is that small.
	if errors.Is(err, os.ErrNotExist) || isDamagedNote {
		return atomicfile.Replace(name, []byte(migrationNote))
	}
	if err := copyLegacyLog(directory, entries, votes); err != nil {
		err = fmt.Errorf("migrate the Raft log of an older release in %s (the original is unchanged): %w", directory, err)
		return errors.Join(err, os.RemoveAll(entries)) // The partial copy may have filled the disk.
	}
	return atomicfile.Replace(name, []byte(migrationNote)) // the atomic commit point
}

func isMigrationNote(name string) (bool, error) {
	info, err := os.Stat(name)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	} else if err != nil || info.Size() != int64(len(migrationNote)) {
		return false, err
	}
	content, err := os.ReadFile(name)
	return string(content) == migrationNote, err
}

// copyLegacyLog copies the term and vote of the legacy file to votes, and its log to a new directory, entries.
func copyLegacyLog(directory, entries string, votes *raftboltdb.BoltStore) (err error) {
	legacy, err := openBolt(directory, legacyFile)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, legacy.Close()) }()
	if err := copyVotes(votes, legacy); err != nil {
		return err
	}
	if err := os.RemoveAll(entries); err != nil {
		return err
	}
	log, err := wal.Open(entries)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	return copyEntries(log, legacy)
}

// copyVotes copies the keys that Raft keeps in its stable store.
func copyVotes(to, from raft.StableStore) error {
	for _, key := range []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		value, err := from.Get([]byte(key))
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			continue // The node has never voted.
		}
		if err == nil {
			err = to.Set([]byte(key), value)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

// copyEntries copies a log. The first release left an index gap after installing a snapshot from the leader. The
// snapshot covers the entries before the gap, so wal.Log drops them.
func copyEntries(to, from raft.LogStore) error {
	first, err := from.FirstIndex()
	if err != nil {
		return err
	}
	last, err := from.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	var batch []*raft.Log
	bytes := 0
	store := func() error {
		err := to.StoreLogs(batch)
		batch, bytes = nil, 0
		return err
	}
	for index := first; index <= last; index++ {
		entry := new(raft.Log)
		if err := from.GetLog(index, entry); errors.Is(err, raft.ErrLogNotFound) {
			if err := store(); err != nil {
				return err
			}
			continue
		} else if err != nil {
			return err
		}
		batch, bytes = append(batch, entry), bytes+len(entry.Data)
		if bytes >= copyBytes {
			if err := store(); err != nil {
				return err
			}
		}
	}
	return store()
}
