// Package runs archives finished runs until they are removed: records in the blob store, and an index on each
// coordinator's disk.
//
// A leader writes records in batches (Write), and the replicated state names the last one. Every coordinator follows it (Follow): it adds
// the rows of each batch to its index in one transaction, together with the name of the batch. So an index that is missing, damaged or
// behind is made from the store, and equals the others.
//
// The index also has rows of the runs in the state (Reflect), so that one query finds all. They are written when somebody asks for a
// list, and replaced when those runs leave.
//
// Start with Open. All methods may be called from several goroutines at once. Package filter reads what people ask for, package summary
// says what of a run is indexed.
package runs

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"sync"
	"sync/atomic"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
	"modernc.org/sqlite"
)

// Archive is that of one cluster, as one coordinator sees it, with the runs of some teams or of all.
type Archive struct {
	*archive
	teams rbac.Teams
}

// For returns the archive as those see it who may know what some teams have. Others have no runs there.
func (a *Archive) For(teams rbac.Teams) *Archive { return &Archive{a.archive, teams} }

// archive is what all who read it share.
type archive struct {
	store  blob.Store
	path   string // of the index; empty for one in memory
	logger *slog.Logger

	// following is held by whoever adds batches, and turn by whoever changes rows, which is never for long. Each has room for one.
	following, turn chan struct{}

	mu        sync.RWMutex // guards db, which is another one after damage, and what belongs to it
	db        *sql.DB
	requested *sql.Stmt   // of the request; every submission asks
	broken    atomic.Bool // a reader has met damage

	recent readRecords // what was read of batches

	head  Head              // of the index; guarded by turn, as what follows
	seen  map[string]uint64 // revisions of the runs in the state whose rows are there, by id
	names map[name]nameID   // all of the index
}

// version is that of the tables and of the summaries in them. An index of another one is made anew.
const version = 10

// Open opens the index at a path, or a new one in memory if it is empty. One that cannot be read is made anew.
func Open(path string, store blob.Store, logger *slog.Logger) (*Archive, error) {
	a := &Archive{archive: &archive{store: store, path: path, logger: logger, following: make(chan struct{}, 1), turn: make(chan struct{}, 1)}}
	err := a.open()
	if err != nil && path != "" {
		logger.Warn("rebuilding the index of finished runs", "path", path, "reason", err)
		err = a.reset()
	}
	if err != nil {
		return nil, fmt.Errorf("runs: open index %s: %w", path, err)
	}
	return a, nil
}

// readers is how many lists are made at once.
const readers = 4

func (a *Archive) open() error {
	// A writer takes the lock before it reads: SQLite lets only those wait for it that have read nothing, and refuses others at once.
	pragmas := url.Values{"_txlock": {"immediate"}, "_pragma": {
		"busy_timeout(10000)", "journal_mode(WAL)", "synchronous(NORMAL)", "case_sensitive_like(1)", "temp_store(MEMORY)", "cache_size(-16384)",
	}}
	name, connections := "file::memory:?"+pragmas.Encode(), 1
	if a.path != "" {
		file, err := os.OpenFile(a.path, os.O_CREATE|os.O_RDWR, 0o600) // SQLite would let everybody read it
		if err == nil {
			err = file.Close()
		}
		if err != nil {
			return err
		}
		name, connections = (&url.URL{Scheme: "file", Opaque: url.PathEscape(a.path), RawQuery: pragmas.Encode()}).String(), readers
	}
	db, err := sql.Open("sqlite", name)
	if err != nil {
		return err
	}
	db.SetMaxOpenConns(connections)
	db.SetMaxIdleConns(connections)
	a.mu.Lock()
	a.db = db
	a.mu.Unlock()
	err = a.load()
	if err == nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.requested, err = db.Prepare("SELECT id FROM run WHERE request = ? AND batch > 0")
	}
	if err != nil {
		return errors.Join(err, db.Close())
	}
	return nil
}

// reset deletes the index and begins a new one. The caller holds the turn, or is alone.
func (a *Archive) reset() error {
	errs := []error{a.Close()}
	if a.path != "" {
		for _, file := range []string{a.path, a.path + "-wal", a.path + "-shm"} {
			if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return a.open()
}

// Close ends all access to the index.
func (a *Archive) Close() error {
	if db := a.database(); db != nil {
		return db.Close()
	}
	return nil // It was never open.
}

func (a *Archive) database() *sql.DB {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.db
}

// enter waits for a turn.
func enter(ctx context.Context, turn chan struct{}) (leave func(), err error) {
	select {
	case turn <- struct{}{}:
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// ErrDamaged says that the index was damaged. Follow makes it anew.
var ErrDamaged = errors.New("the index of finished runs was damaged and is being rebuilt; try again in a minute")

// failed says what an error of a reader means.
func (a *Archive) failed(err error) error {
	if damaged(err) {
		a.broken.Store(true)
		return ErrDamaged
	}
	return fmt.Errorf("runs: read index: %w", err)
}

// damaged reports whether an error says that the file is no whole database any more.
func damaged(err error) bool {
	const corrupt, noDatabase = 11, 26 // as SQLite numbers them
	var problem *sqlite.Error
	if !errors.As(err, &problem) {
		return false
	}
	code := problem.Code() & 0xff
	return code == corrupt || code == noDatabase
}
