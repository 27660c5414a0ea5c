// Package cache stores decoded datasets in local files. The first process that needs a dataset decodes it. All
// processes then memory-map the same file, so they share its pages, start immediately, and can use datasets larger than
// memory. Files are content-addressed (see dataloader.Dataset.Name) and immutable.
//
// Processes coordinate through file locks, without a server: the builder of a table holds an exclusive lock on the
// unfinished file, and each user holds a shared lock on the finished one. The kernel releases both when a process dies.
// Start with Folder.
package cache

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/wait"
)

// Folder is a machine's cache directory. Any number of processes can use it concurrently.
type Folder struct {
	Path string
	// MaxBytes limits the total size of the tables. The default is half of the space that would be free without them.
	MaxBytes int64
	Logger   *slog.Logger
	// Team separates the tables of different teams, because a table is looked up by digests alone. It is empty for the
	// default team.
	Team string
}

// File name suffixes of finished and unfinished tables.
const (
	finishedSuffix   = ".table"
	unfinishedSuffix = ".new"
)

// Error reports that a table cannot be stored in the cache, for example because the disk is full or read-only. It does
// not indicate a problem with the data.
type Error struct{ err error }

func (e *Error) Error() string { return "dataset cache: " + e.err.Error() }

func (e *Error) Unwrap() error { return e.err }

// Open returns the table of a dataset. It builds the table on a cache miss, or waits if another process is building it.
// The caller must call release once the table and everything it returned are no longer in use. If the error is an
// *Error, the caller has to load the records without the cache.
func (f *Folder) Open(ctx context.Context, open dataloader.Opener, d dataloader.Dataset) (table *dataloader.Table, release func(), err error) {
	name := d.Name()
	if name == "" {
		return nil, nil, &Error{errors.New("the dataset has no content digests for its files")}
	}
	if err := os.MkdirAll(f.Path, 0o700); err != nil {
		return nil, nil, &Error{err}
	}
	if f.Team != "" {
		name += "." + f.Team
	}
	path := filepath.Join(f.Path, name)
	for isNew := false; ; isNew = true {
		table, release, err = f.mapTable(path+finishedSuffix, isNew)
		if !errors.Is(err, fs.ErrNotExist) {
			return table, release, err
		}
		if err := f.build(ctx, open, d, path); err != nil {
			return nil, nil, err
		}
	}
}

// mapTable maps a finished table. It returns fs.ErrNotExist if the file is missing, or was corrupt and has been
// removed. isNew is set if it has just been built.
func (f *Folder) mapTable(path string, isNew bool) (*dataloader.Table, func(), error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	} else if err != nil {
		return nil, nil, &Error{err}
	}
	isFirstUser, err := lockForUse(file)
	if err == nil && !isFileAtPath(file, path) { // The first user has found it damaged.
		return nil, nil, errors.Join(fs.ErrNotExist, file.Close())
	}
	var content []byte
	if err == nil {
		content, err = mapFile(file)
	}
	if err != nil {
		return nil, nil, &Error{errors.Join(err, file.Close())}
	}
	release := func() {
		_ = unmap(content) // fails only for memory that is not mapped
		_ = file.Close()   // releases the lock
	}
	table, err := dataloader.Map(content)
	isLarge := err == nil && table.ReadOnDemand(prefetch)
	if err == nil {
		// Verification also loads a small table faster than random access would. A large one is read once for all its users.
		err = markUsed(file, content, !isLarge || (isFirstUser && !isNew))
	}
	if err != nil {
		defer release()
		f.Logger.Warn("cached dataset is damaged; rebuilding it", "path", path, "error", err)
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, nil, &Error{err}
		}
		return nil, nil, fs.ErrNotExist
	}
	if isLarge {
		disableReadAhead(content)
	}
	if err := lockShared(file); err != nil {
		release()
		return nil, nil, &Error{err}
	}
	return table, release, nil
}

// markUsed makes a table the most recently used. If mustVerify is set, it verifies the content, unless a process has
// recently done so and the file is unchanged since.
func markUsed(file *os.File, content []byte, mustVerify bool) error {
	verifiedAt, isVerified := lastVerified(file)
	now := time.Now()
	state := touch(file, now) // A write during the verification changes the state again, which invalidates the record.
	switch {
	case isVerified:
		recordVerified(file, state, verifiedAt)
	case mustVerify:
		if err := dataloader.Verify(content); err != nil {
			return err
		}
		recordVerified(file, state, now)
	}
	return nil
}

// build builds a table. It also returns nil if another process has finished or abandoned the table meanwhile.
func (f *Folder) build(ctx context.Context, open dataloader.Opener, d dataloader.Dataset, path string) error {
	file, err := os.OpenFile(path+unfinishedSuffix, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return &Error{err}
	}
	defer file.Close() // Releases the lock. The content is synced, verified on use, or discarded.
	if acquired, err := f.awaitLock(ctx, file); err != nil || !acquired {
		return err
	}
	start := time.Now()
	size, err := f.write(ctx, open, d, file)
	if err == nil {
		err = os.Rename(file.Name(), path+finishedSuffix)
	}
	if err != nil {
		_ = os.Remove(file.Name()) // Otherwise the next builder or eviction removes it.
		return f.classifyError(ctx, file, err)
	}
	f.Logger.Debug("dataset decoded into the node's shared cache", "records", d.Records, "bytes", size, "seconds", time.Since(start).Seconds())
	return nil
}

// write writes the table to file. It syncs tables that are read on demand, because not every user verifies them.
func (f *Folder) write(ctx context.Context, open dataloader.Opener, d dataloader.Dataset, file *os.File) (size int64, err error) {
	if err := f.evict(file.Name(), d.TableBytes()); err != nil {
		return 0, err
	}
	if err := file.Truncate(0); err != nil { // A previous builder may have died.
		return 0, &Error{err}
	}
	target := &tableFile{File: file}
	defer target.closeScratch()
	if err := dataloader.Write(ctx, open, d, target); err != nil {
		return 0, err
	}
	info, err := file.Stat()
	if err != nil {
		return 0, &Error{err}
	}
	// The final size depends on the number of keys, which was unknown before.
	if err := f.evict(file.Name(), info.Size()); err != nil {
		return 0, err
	}
	if d.Chunk() > 0 {
		err = file.Sync()
	}
	return info.Size(), err
}

// tableFile is an unfinished table. It implements dataloader.ScratchFile.
type tableFile struct {
	*os.File
	scratch *os.File
}

// Scratch creates an unlinked file beside the table, so it disappears with the process.
func (t *tableFile) Scratch() (_ dataloader.TableFile, err error) {
	if t.scratch, err = os.OpenFile(t.Name()+".keys", os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return nil, err
	}
	return t.scratch, os.Remove(t.scratch.Name())
}

func (t *tableFile) closeScratch() {
	if t.scratch != nil {
		_ = t.scratch.Close() // The content is no longer needed.
	}
}

// classifyError wraps an I/O error on the cache's files in an *Error, to distinguish it from an error in the data.
func (f *Folder) classifyError(ctx context.Context, file *os.File, err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok && ctx.Err() == nil && strings.HasPrefix(pathErr.Path, file.Name()) {
		return &Error{err}
	}
	return err
}

// lockInterval is how often a waiting process polls for a lock. A blocking flock could not be canceled.
const lockInterval = 20 * time.Millisecond

// awaitLock acquires the exclusive lock on an unfinished table. It returns false if the table was finished meanwhile,
// or was removed after its builder died.
func (f *Folder) awaitLock(ctx context.Context, file *os.File) (acquired bool, err error) {
	ticks := time.Tick(lockInterval)
	for first := true; ; first = false {
		locked, err := tryLock(file)
		if err != nil {
			return false, &Error{fmt.Errorf("lock %s: %w", file.Name(), err)}
		}
		// A finished table is this same file, renamed and locked by its users, so the lock may never become free.
		if !isFileAtPath(file, file.Name()) {
			return false, nil
		}
		if locked {
			return true, nil
		}
		if first {
			f.Logger.Info("waiting for another process to decode the dataset")
		}
		if !wait.Tick(ctx, ticks) {
			return false, context.Cause(ctx)
		}
	}
}

// isFileAtPath reports whether path still refers to the open file.
func isFileAtPath(file *os.File, path string) bool {
	fileInfo, err := file.Stat()
	if err != nil {
		return false
	}
	pathInfo, err := os.Stat(path)
	return err == nil && os.SameFile(fileInfo, pathInfo)
}
