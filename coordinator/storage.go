package coordinator

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/weir-ml/weir/coordinator/internal/consensus/wal"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// What lies in the data directory beside the snapshots.
const (
	// entriesFolder has the log.
	entriesFolder = "entries"
	// votesFile has the terms and votes. Its lock is that of the whole directory.
	votesFile = "votes.db"
	// releasedFile had all of that in the first release. Now it keeps that release away, see migrate.go.
	releasedFile = "log.db"
)

// Storage is where a coordinator keeps its log.
type Storage struct {
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	// Canary writes a little and returns when that is safe; nil for a storage that cannot hang.
	Canary func() error
	// TryRoom returns an error if so many bytes cannot be written; nil for a storage that is never full.
	TryRoom func(bytes int64) error

	entries *wal.Log // nil unless the log is on disk
}

// NewMemoryStorage returns a storage that ends with the process, for tests. A coordinator may be started again on it.
func NewMemoryStorage() *Storage {
	logs := raft.NewInmemStore()
	return &Storage{Logs: logs, Stable: logs, Snapshots: raft.NewInmemSnapshotStore()}
}

// openStorage opens the data directory. No two coordinators can hold the same.
func openStorage(directory string, logger hclog.Logger) (_ *Storage, _ func() error, err error) {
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
	votes, err := openBolt(directory, votesFile)
	if err != nil {
		return nil, nil, err
	}
	closers = append(closers, votes.Close)
	if err := migrate(directory, votes); err != nil {
		return nil, nil, err
	}
	original, err := wal.Salvage(filepath.Join(directory, entriesFolder))
	if err != nil {
		return nil, nil, fmt.Errorf("repair log in %s: %w", directory, err)
	} else if original != "" {
		logger.Error("an earlier release lost log entries at each restart, because the path contains '[' or '\\'; continuing with its newest state",
			"original_files", original)
	}
	entries, err := wal.Open(filepath.Join(directory, entriesFolder))
	if err != nil {
		return nil, nil, fmt.Errorf("open log in %s: %w", directory, err)
	}
	closers = append([]func() error{entries.Close}, closers...) // the lock goes last
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(directory, keptSnapshots, logger)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshots: %w", err)
	}
	canary, closeCanary, err := newCanary(directory)
	if err != nil {
		return nil, nil, fmt.Errorf("data directory: %w", err)
	}
	closers = append([]func() error{closeCanary}, closers...)
	return &Storage{Logs: entries, Stable: votes, Snapshots: snapshots, Canary: canary, TryRoom: newTryRoom(directory), entries: entries}, closeAll, nil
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
		return fmt.Errorf("%w; if the other coordinators have quorum, remove this one and re-add it with an empty data directory; "+"otherwise run 'weir admin restore'", err)
	}
	return nil
}

// acceptLoss makes verify accept a log that has lost entries.
func (s *Storage) acceptLoss() error {
	if s.entries == nil {
		return nil
	}
	return s.entries.AcceptLoss()
}

// openBolt opens a file of raft-boltdb, unless another process holds it for longer than its end may take.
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
