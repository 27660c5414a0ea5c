package cache

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// entry is a table file in the cache.
type entry struct {
	path     string
	bytes    int64
	lastUsed time.Time
}

// maxIdle is how long an unused table is kept if there is enough space.
const maxIdle = 7 * 24 * time.Hour

// evict removes unused tables, least recently used first, until the table at path fits with the given size. It also
// removes tables that have been idle for maxIdle.
func (f *Folder) evict(path string, size int64) error {
	entries, err := f.entries(path)
	if err != nil {
		return &Error{err}
	}
	total := int64(0)
	for _, e := range entries {
		total += e.bytes
	}
	limit := f.MaxBytes
	if limit <= 0 {
		free, err := freeBytes(f.Path)
		if err != nil {
			return &Error{fmt.Errorf("find the free space of %s: %w", f.Path, err)}
		}
		if info, err := os.Stat(path); err == nil {
			free += info.Size()
		}
		limit = (free + total) / 2
	}
	for _, e := range entries {
		if total+size <= limit && time.Since(e.lastUsed) < maxIdle {
			break
		}
		if removed, err := removeUnused(e.path); err != nil {
			return &Error{err}
		} else if removed {
			f.Logger.Debug("dataset evicted from the cache", "path", e.path, "bytes", e.bytes, "last used", e.lastUsed)
			total -= e.bytes
		}
	}
	if total+size > limit {
		return &Error{fmt.Errorf("a dataset of %d MiB does not fit in %s: %d MiB are in use, and the limit is %d MiB", size>>20, f.Path, total>>20, limit>>20)}
	}
	return nil
}

// entries returns all tables except the one at the given path, least recently used first.
func (f *Folder) entries(exclude string) ([]entry, error) {
	files, err := os.ReadDir(f.Path)
	if err != nil {
		return nil, err
	}
	var entries []entry
	for _, file := range files {
		path := filepath.Join(f.Path, file.Name())
		if path == exclude || (!strings.HasSuffix(path, finishedSuffix) && !strings.HasSuffix(path, unfinishedSuffix)) {
			continue
		}
		if info, err := file.Info(); err == nil { // Otherwise another process has just removed it.
			entries = append(entries, entry{path, info.Size(), info.ModTime()})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Or(a.lastUsed.Compare(b.lastUsed), cmp.Compare(a.path, b.path)) })
	return entries, nil
}

// removeUnused removes a file unless a process has locked it.
func removeUnused(path string) (removed bool, err error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	defer file.Close() // opened only for locking
	if locked, err := tryLock(file); err != nil || !locked {
		return false, err
	}
	// A process that has just opened the file either sees that it was removed or keeps using the unlinked file.
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	return true, nil
}
