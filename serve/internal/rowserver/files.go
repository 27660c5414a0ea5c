package rowserver

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// FileCache maps row files from copies on the node's disk. Processes share the copies, and hold a shared lock on each
// copy that they use. The last process to use a copy removes it. If that process is killed, the copy remains for its
// replacement.
type FileCache struct {
	dir   string // empty if copies are temporary
	store blob.Store
}

// orphanTime is the age at which an unused copy is removed.
const orphanTime = time.Hour

// NewFileCache returns a cache below the node's cache directory, which may be empty.
func NewFileCache(nodeCache string, store blob.Store) *FileCache {
	if nodeCache == "" {
		return &FileCache{store: store}
	}
	return &FileCache{dir: filepath.Join(nodeCache, "served-rows"), store: store}
}

// Open maps and verifies the files that hold a part of the table in the bundle at prefix. No file may be used after
// release. Versions with the same base share the copies of its files, so the later one downloads only its changes.
func (c *FileCache) Open(ctx context.Context, prefix string, t *rowfile.Table, part rowfile.Part) (rows model.RowReader, release func(), err error) {
	if c.dir != "" {
		if err := os.MkdirAll(c.dir, 0o700); err != nil {
			return nil, nil, err
		}
		c.removeOrphans()
	}
	var copies []*mapping
	release = func() {
		for _, m := range copies {
			m.close()
		}
	}
	add := func(key string, file rowfile.Stored, verify func(content []byte) error) error {
		m, err := c.open(ctx, key, file, verify)
		if err != nil {
			release()
			return err
		}
		copies = append(copies, m)
		return nil
	}
	base, baseDir := t.Base(prefix)
	files := make(rowfile.Set, len(base.Files))
	for i, end := part.Overlap(len(files)); i < end; i++ {
		stored := rowfile.Stored{Bytes: base.Files[i].Bytes, SHA256: base.Files[i].SHA256}
		if err := add(path.Join(baseDir, base.Name(i)), stored, func(content []byte) (err error) {
			files[i], err = base.Open(i, content)
			return err
		}); err != nil {
			return nil, nil, err
		}
	}
	if t.Difference == nil {
		return files, release, nil
	}
	changes := make([]*rowfile.Changes, len(t.Files))
	for i, end := part.Overlap(len(changes)); i < end; i++ {
		stored := t.Difference.Changes[i]
		if err := add(path.Join(prefix, stored.Name()), stored, func(content []byte) (err error) {
			changes[i], err = t.OpenChanges(i, content)
			return err
		}); err != nil {
			return nil, nil, err
		}
	}
	return rowfile.Layers{Base: files, Changes: changes}, release, nil
}

// open maps the copy of a file. It downloads the file if the copy is missing, or if verify rejects it.
func (c *FileCache) open(ctx context.Context, key string, stored rowfile.Stored, verify func(content []byte) error) (*mapping, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var name string
	if c.dir != "" {
		// The key is part of the name, so that a bundle cannot get another team's file by listing its hash (I13).
		name = filepath.Join(c.dir, fmt.Sprintf("%x", sha256.Sum256([]byte(key+"\x00"+stored.SHA256))))
		if file, err := os.Open(name); err == nil {
			if m, err := mapFile(file, name, verify); err == nil {
				return m, nil
			}
		}
	}
	content, err := c.store.Get(ctx, key, stored.Bytes)
	if err != nil {
		return nil, err
	}
	// The garbage collector does not see the mapped files, and would let dead buffers take the memory reserved for them.
	defer debug.FreeOSMemory()
	file, err := os.CreateTemp(c.dir, "rows-*")
	if err != nil {
		return nil, err
	}
	// There is no fsync, because every user verifies the copy.
	if _, err = file.Write(content); err == nil && name != "" {
		err = os.Rename(file.Name(), name)
	}
	_ = os.Remove(file.Name()) // It no longer exists after the rename.
	if err != nil {
		return nil, errors.Join(fmt.Errorf("copy %s to the node's disk: %w", key, err), file.Close())
	}
	return mapFile(file, name, verify)
}

func (c *FileCache) removeOrphans() {
	entries, _ := os.ReadDir(c.dir) // The next load tries again.
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > orphanTime {
			removeUnused(filepath.Join(c.dir, e.Name()))
		}
	}
}

// removeUnused removes a copy unless a process has locked it. A process that has opened the copy but not yet locked it
// can still read it.
func removeUnused(name string) {
	file, err := os.Open(name)
	if err != nil {
		return
	}
	defer file.Close() // opened only for locking
	if unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
		_ = os.Remove(name) // If this fails, the copy remains an orphan.
	}
}

// mapping is a verified copy of a row file.
type mapping struct {
	file    *os.File
	name    string // empty for a temporary copy
	content []byte
}

// mapFile takes ownership of file.
func mapFile(file *os.File, name string, verify func(content []byte) error) (m *mapping, err error) {
	m = &mapping{file: file, name: name}
	_ = unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB) // Without the lock, the copy may be unlinked, but it stays readable.
	if m.content, err = rowdisk.Map(file); err == nil {
		err = verify(m.content)
	}
	if err != nil {
		m.close()
		return nil, err
	}
	return m, nil
}

func (m *mapping) close() {
	if m.content != nil {
		_ = rowdisk.Unmap(m.content) // It fails only for an invalid mapping.
	}
	_ = m.file.Close() // Nothing is buffered.
	if m.name != "" {
		removeUnused(m.name)
	}
}
