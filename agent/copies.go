package agent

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
)

// copies keeps files from the blob store on this machine, so that they travel once. Each lies under its name in a folder that is called by
// its digest. Whoever uses one holds a shared lock on that folder, so agents of one machine can share them. The least recently used ones go
// when there is no more room. Commands never get the path of one: they would change what others read.
type copies struct {
	folder string
	// maxBytes is how much they may take together; 0 for half of the space that is free without them.
	maxBytes int64
	objects  cas.Store

	mu sync.Mutex // held while a copy is made: one after the other has the whole line
}

// take returns the path of a copy, which stays until release is called. Nobody may change it.
func (c *copies) take(ctx context.Context, f cas.File) (path string, release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	folder := filepath.Join(c.folder, f.Digest)
	lock, err := c.lock(ctx, folder)
	if err != nil {
		return "", nil, err
	}
	release = func() { _ = lock.Close() } // was only locked
	path = filepath.Join(folder, f.Name)
	if !isIntact(path, f) {
		if err := c.make(ctx, f, path); err != nil {
			release()
			return "", nil, fmt.Errorf("fetch %s from the store: %w", f.Name, err)
		}
	}
	now := time.Now()
	_ = os.Chtimes(folder, now, now) // The order in which they were used matters for speed alone.
	return path, release, nil
}

// lock returns the folder of a copy with a shared lock on it.
func (c *copies) lock(ctx context.Context, folder string) (*os.File, error) {
	for {
		if err := os.MkdirAll(folder, 0o700); err != nil {
			return nil, err
		}
		file, err := os.Open(folder)
		if errors.Is(err, fs.ErrNotExist) {
			continue // It was removed in between.
		}
		if err != nil {
			return nil, err
		}
		if unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB) == nil {
			opened, err := file.Stat()
			named, namedErr := os.Stat(folder)
			if err == nil && namedErr == nil && os.SameFile(opened, named) {
				return file, nil
			}
		}
		_ = file.Close() // was only locked, if at all
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(10 * time.Millisecond): // somebody removes it
		}
	}
}

// isIntact reports whether a copy is there, and nobody has written into it.
func isIntact(path string, f cas.File) bool {
	info, err := os.Lstat(path)
	if err != nil || info.IsDir() != f.Folder {
		return false
	}
	if !f.Folder {
		return info.Size() == f.Bytes && info.ModTime().Equal(cas.ArchiveTime) && (info.Mode()&0o111 != 0) == f.Executable
	}
	return filepath.WalkDir(path, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		info, err := entry.Info()
		if err == nil && !info.ModTime().Equal(cas.ArchiveTime) {
			err = errors.New("a file was modified after it was cached")
		}
		return err
	}) == nil
}

func (c *copies) make(ctx context.Context, f cas.File, path string) error {
	if err := c.makeRoom(f); err != nil {
		return err
	}
	unfinished, err := os.MkdirTemp(filepath.Dir(path), "~")
	if err != nil {
		return err
	}
	defer os.RemoveAll(unfinished) // goes at the latest with the copy
	made := filepath.Join(unfinished, f.Name)
	if err := c.objects.Fetch(ctx, f, made); err != nil {
		return err
	}
	if err := os.RemoveAll(path); err != nil { // one that was changed
		return err
	}
	return os.Rename(made, path)
}

// makeRoom removes copies that nobody uses, those first that were used longest ago, until another one fits.
func (c *copies) makeRoom(f cas.File) error {
	type entry struct {
		path  string
		bytes int64
		used  time.Time
	}
	var entries []entry
	total := int64(0)
	folders, err := os.ReadDir(c.folder)
	if err != nil {
		return err
	}
	for _, folder := range folders {
		info, err := folder.Info()
		if err != nil || folder.Name() == f.Digest {
			continue
		}
		e := entry{path: filepath.Join(c.folder, folder.Name()), used: info.ModTime()}
		_ = filepath.WalkDir(e.path, func(_ string, found fs.DirEntry, err error) error {
			if err == nil { // else it goes just now
				if info, err := found.Info(); err == nil {
					e.bytes += info.Size()
				}
			}
			return nil
		})
		entries = append(entries, e)
		total += e.bytes
	}
	limit := c.maxBytes
	if limit <= 0 {
		var space unix.Statfs_t
		if err := unix.Statfs(c.folder, &space); err != nil {
			return err
		}
		limit = (int64(space.Bavail)*int64(space.Bsize) + total) / 2
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Or(a.used.Compare(b.used), cmp.Compare(a.path, b.path)) })
	for _, e := range entries {
		if total+f.Bytes <= limit {
			return nil
		}
		if removeUnused(e.path) {
			total -= e.bytes
		}
	}
	if total+f.Bytes > limit {
		return fmt.Errorf("not enough cache space: %d MiB are needed, but %s is limited to %d MiB and %d MiB are in use", f.Bytes>>20, c.folder, limit>>20, total>>20)
	}
	return nil
}

func removeUnused(folder string) bool {
	file, err := os.Open(folder)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer file.Close() // was only locked
	return unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil && os.RemoveAll(folder) == nil
}
