// Package runs archives finished runs until they are removed: records in the blob store, and an index on each
// coordinator's disk.
//
// The leader writes records in batches (Write), and the replicated state references the last batch. Every coordinator
// follows that reference (Follow) and adds each batch's rows and name to its SQLite index in one transaction. An index
// that is missing, corrupt or behind can therefore be rebuilt from the store, and then equals the others.
//
// The index also has rows for the runs that are still in the state (SyncLive), so that one query covers all runs. These
// rows are written when a list is requested, and replaced when the runs are archived.
//
// Start with Open. All methods are safe for concurrent use. Package filter parses queries, and package summary
// determines which parts of a run are indexed.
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
	"strings"
	"sync"
	"sync/atomic"

	"modernc.org/sqlite"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/wait"
)

// Archive is one coordinator's view of the run archive, optionally restricted to some teams.
type Archive struct {
	*archive
	teams rbac.Teams
}

// For returns a view of the archive that contains only the runs of the given teams.
func (a *Archive) For(teams rbac.Teams) *Archive { return &Archive{a.archive, teams} }

// archive is the state that all views of an Archive share.
type archive struct {
	store  blob.Store
	path   string // path of the index; empty if it is in memory
	logger *slog.Logger

	// followLock serializes Follow, and writeLock serializes changes to rows; the latter is held only briefly. Both are
	// channels of capacity 1, so that waiting can be canceled.
	followLock, writeLock wait.Mutex

	mu        sync.RWMutex // guards db and byRequest, which are replaced when the index is rebuilt
	db        *sql.DB
	byRequest *sql.Stmt   // looks up a request id; prepared because every submission runs it
	corrupt   atomic.Bool // set when a read has detected corruption

	cache recordCache // recently read records

	head  Head              // last batch in the index; this and the fields below are guarded by writeLock
	seen  map[string]uint64 // revisions of the live runs that have rows, by id
	names map[name]nameID   // copy of the name table
}

// schemaVersion identifies the format of the tables and summaries. An index with another version is rebuilt.
const schemaVersion = 15

// Open opens the index at path, or an in-memory index if path is empty. An unreadable index is deleted, and Follow
// rebuilds it.
func Open(path string, store blob.Store, logger *slog.Logger) (*Archive, error) {
	a := &Archive{archive: &archive{store: store, path: path, logger: logger, followLock: make(wait.Mutex, 1), writeLock: make(wait.Mutex, 1)}}
	err := checksum.Unseal(path)
	if err == nil {
		err = a.open()
	}
	if err != nil && path != "" {
		logger.Warn("rebuilding the index of finished runs", "path", path, "reason", err)
		err = a.reset()
	}
	if err != nil {
		return nil, fmt.Errorf("runs: open index %s: %w", path, err)
	}
	return a, nil
}

// maxConns limits the number of concurrent queries.
const maxConns = 4

func (a *Archive) open() error {
	// Write transactions take the lock up front. SQLite applies busy_timeout only to transactions that have not read
	// yet, and fails the others immediately.
	pragmas := url.Values{"_txlock": {"immediate"}, "_pragma": {
		"busy_timeout(10000)", "journal_mode(WAL)", "synchronous(NORMAL)", "case_sensitive_like(1)", "temp_store(MEMORY)", "cache_size(-16384)",
	}}
	name, connections := "file::memory:?"+pragmas.Encode(), 1
	if a.path != "" {
		file, err := os.OpenFile(a.path, os.O_CREATE|os.O_RDWR, 0o600) // SQLite would create it world-readable.
		if err == nil {
			err = file.Close()
		}
		if err != nil {
			return err
		}
		name = (&url.URL{Scheme: "file", Opaque: url.PathEscape(a.path), RawQuery: pragmas.Encode()}).String()
		connections = maxConns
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
		a.byRequest, err = db.Prepare("SELECT id FROM run WHERE request = ? AND batch > 0")
	}
	if err != nil {
		return errors.Join(err, db.Close())
	}
	return nil
}

// reset deletes the index and creates an empty one. The caller must hold writeLock or have exclusive access.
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

// Close closes the index.
func (a *Archive) Close() error {
	if db := a.database(); db != nil {
		defer checksum.Seal(a.path)
		return db.Close()
	}
	return nil // It was never opened.
}

func (a *Archive) database() *sql.DB {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.db
}

// ErrCorrupt is returned when the index is corrupt. The next Follow rebuilds it.
var ErrCorrupt = errors.New("the index of finished runs was damaged and is being rebuilt; try again in a minute")

// readError wraps an error from a query. If it indicates corruption, readError schedules a rebuild and returns
// ErrCorrupt.
func (a *Archive) readError(err error) error {
	if isCorrupt(err) {
		a.corrupt.Store(true)
		return ErrCorrupt
	}
	return fmt.Errorf("runs: read index: %w", err)
}

// isCorrupt reports whether err indicates a corrupt database file.
func isCorrupt(err error) bool {
	const corrupt, noDatabase = 11, 26 // SQLITE_CORRUPT, SQLITE_NOTADB
	var sqliteErr *sqlite.Error
	if !errors.As(err, &sqliteErr) {
		return errors.Is(err, checksum.ErrMismatch)
	}
	code := sqliteErr.Code() & 0xff
	return code == corrupt || code == noDatabase
}

// reader queries the index on behalf of a caller who may see only some teams. It shadows the tables run and name with
// filtered versions in every query, so that no query can omit the restriction.
type reader struct {
	db interface {
		QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
		QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
	}
	teams rbac.Teams
}

func (a *Archive) reader() reader { return reader{a.database(), a.teams} }

// QueryContext is like sql.DB.QueryContext, restricted to the reader's teams.
func (r reader) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	query, args = r.restrict(query, args)
	return r.db.QueryContext(ctx, query, args...)
}

// QueryRowContext is like sql.DB.QueryRowContext, restricted to the reader's teams.
func (r reader) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	query, args = r.restrict(query, args)
	return r.db.QueryRowContext(ctx, query, args...)
}

// restrict prefixes a query with a WITH clause that limits the tables to the reader's teams.
//
// A name is visible if a visible run has a value for it. The name that represents a family (auc for evaluate.auc) may
// have no values itself, so it is visible if any name of the family is. NOT MATERIALIZED limits this check to the names
// that the query reads.
func (r reader) restrict(query string, args []any) (string, []any) {
	if r.teams == nil {
		return query, args
	}
	teamFilter := "team IN (NULL" + strings.Repeat(", ?", len(r.teams)) + ")"
	var names []any
	for _, team := range r.teams {
		names = append(names, team)
	}
	return "WITH run AS (SELECT * FROM main.run WHERE " + teamFilter + `), name AS NOT MATERIALIZED (SELECT * FROM main.name AS n WHERE EXISTS
		(SELECT 1 FROM main.value AS v JOIN main.run AS r ON r.number = v.run
		WHERE v.family = n.family AND n.id IN (v.name, v.family) AND r.` + teamFilter + ")) " + query,
		append(append(names, names...), args...)
}
