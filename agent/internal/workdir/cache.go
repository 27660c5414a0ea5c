package workdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/wait"
)

// Cache is a node-local LRU cache of files from the blob store. Each entry is a directory named after the digest, which
// contains the file under its own name, and its checksum.
//
// Readers hold a shared flock on that directory, so the agents of one machine can
// share a cache. Commands get copies, never cache paths, because they could modify what others read.
type Cache struct {
	Dir string
	// MaxBytes limits the total size. 0 means half of the space that would be free without the cache.
	MaxBytes int64
	Objects  cas.Store

	mu sync.Mutex // serializes downloads, so that each gets the full bandwidth
}

// acquire returns the path of a cached file, and downloads the file if necessary. The entry is pinned until release is
// called, and must not be modified.
func (c *Cache) acquire(ctx context.Context, f cas.File) (path string, release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	dir := filepath.Join(c.Dir, f.Digest)
	lock, err := c.lock(ctx, dir)
	if err != nil {
		return "", nil, err
	}
	release = func() { _ = lock.Close() } // only releases the lock
	path = filepath.Join(dir, f.Name)
	if !isIntact(path, f) {
		if err := c.download(ctx, f, path); err != nil {
			release()
			return "", nil, fmt.Errorf("fetch %s from the store: %w", f.Name, err)
		}
	}
	now := time.Now()
	_ = os.Chtimes(dir, now, now) // LRU order affects only performance
	return path, release, nil
}

// lock creates and opens an entry's directory and takes a shared lock on it.
func (c *Cache) lock(ctx context.Context, dir string) (*os.File, error) {
	for {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
		file, err := os.Open(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was evicted in the meantime
		}
		if err != nil {
			return nil, err
		}
		if unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB) == nil {
			opened, err := file.Stat()
			current, statErr := os.Stat(dir)
			if err == nil && statErr == nil && os.SameFile(opened, current) {
				return file, nil
			}
		}
		_ = file.Close()                           // only releases the lock
		if !wait.Sleep(ctx, 10*time.Millisecond) { // another process is evicting the entry
			return nil, context.Cause(ctx)
		}
	}
}

// checksumPath returns where the checksum of a cached file is. One entry has several files if their names differ.
func checksumPath(path string) string {
	return filepath.Join(filepath.Dir(path), "~"+cas.Digest([]byte(filepath.Base(path))))
}

// isIntact reads a cached file, and reports whether it is as it was downloaded. A file without a checksum is not.
func isIntact(path string, f cas.File) bool {
	info, err := os.Lstat(path)
	if err != nil || info.IsDir() != f.Folder || (!f.Folder && (info.Mode()&0o111 != 0) != f.Executable) {
		return false
	}
	want, err := os.ReadFile(checksumPath(path))
	if err != nil {
		return false
	}
	got, err := checksum.OfTree(path)
	return err == nil && got == checksum.Sum(want)
}

// download fetches a file into a temporary directory and renames it to path.
func (c *Cache) download(ctx context.Context, f cas.File, path string) error {
	if err := c.evictFor(f); err != nil {
		return err
	}
	tempDir, err := os.MkdirTemp(filepath.Dir(path), "~")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tempDir) // leftovers are evicted with the entry
	tempPath := filepath.Join(tempDir, f.Name)
	if err := c.Objects.Fetch(ctx, f, tempPath); err != nil {
		return err
	}
	sum, err := checksum.OfTree(tempPath)
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(path), os.WriteFile(checksumPath(path), []byte(sum), 0o600)); err != nil {
		return err
	}
	return os.Rename(tempPath, path)
}

// evictFor evicts unpinned entries, least recently used first, until f fits.
func (c *Cache) evictFor(f cas.File) error {
	type entry struct {
		path     string
		bytes    int64
		lastUsed time.Time
	}
	var entries []entry
	total := int64(0)
	dirs, err := os.ReadDir(c.Dir)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		info, err := dir.Info()
		if err != nil || dir.Name() == f.Digest {
			continue
		}
		e := entry{path: filepath.Join(c.Dir, dir.Name()), lastUsed: info.ModTime()}
		_ = filepath.WalkDir(e.path, func(_ string, found fs.DirEntry, err error) error {
			if err == nil { // otherwise it is being deleted
				if info, err := found.Info(); err == nil {
					e.bytes += info.Size()
				}
			}
			return nil
		})
		entries = append(entries, e)
		total += e.bytes
	}
	limit := c.MaxBytes
	if limit <= 0 {
		var stat unix.Statfs_t
		if err := unix.Statfs(c.Dir, &stat); err != nil {
			return err
		}
		limit = (int64(stat.Bavail)*int64(stat.Bsize) + total) / 2
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Or(a.lastUsed.Compare(b.lastUsed), cmp.Compare(a.path, b.path)) })
	for _, e := range entries {
		if total+f.Bytes <= limit {
			return nil
		}
		if removeUnused(e.path) {
			total -= e.bytes
		}
	}
	if total+f.Bytes > limit {
		return fmt.Errorf("not enough cache space: %d MiB are needed, but %s is limited to %d MiB and %d MiB are in use",
			f.Bytes>>20, c.Dir, limit>>20, total>>20)
	}
	return nil
}

// removeUnused deletes an entry unless it is locked, and reports whether the entry is gone.
func removeUnused(dir string) bool {
	file, err := os.Open(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer file.Close() // only releases the lock
	return unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil && os.RemoveAll(dir) == nil
}
