package rowserver

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait/readahead"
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
// release.
//
// It rebuilds the files of a table that is stored in layers, so that a lookup searches one file. It also keeps the copies of
// the base and the layers, but not in memory, so that the next version downloads only its own layer.
func (c *FileCache) Open(ctx context.Context, prefix string, t *rowfile.Table, part rowfile.Part) (rows model.RowReader, release func(), err error) {
	if c.dir != "" {
		if err := os.MkdirAll(c.dir, 0o700); err != nil {
			return nil, nil, err
		}
		c.removeOrphans()
	}
	l := &tableLoad{cache: c, prefix: prefix, table: t, files: make(rowfile.Set, len(t.Files))}
	stack := t.Stack(prefix)
	for i, end := part.Overlap(len(t.Files)); i < end && err == nil; i++ {
		if t.Difference == nil {
			err = l.mapOwn(i, func() ([]byte, error) { return c.store.Get(ctx, path.Join(prefix, t.Name(i)), t.Files[i].Bytes) })
		} else {
			err = l.rebuild(ctx, i, stack.Pieces(rowfile.Part{Index: i, Count: len(t.Files)}))
		}
		// The garbage collector does not see the mapped files, and would let dead buffers take the memory reserved for them.
		if l.hasGarbage.Swap(false) {
			debug.FreeOSMemory()
		}
		err = cmp.Or(err, ctx.Err())
	}
	l.keepPieces(nil)
	if err != nil {
		l.release()
		return nil, nil, err
	}
	return l.files, l.release, nil
}

// tableLoad is the state of FileCache.Open.
type tableLoad struct {
	cache  *FileCache
	prefix string
	table  *rowfile.Table

	files      rowfile.Set
	copies     []*mapping    // all that it has locked, except for those of pieces
	pieces     []mappedPiece // of the latest file; the next one may need some of them
	hasGarbage atomic.Bool
}

type mappedPiece struct {
	rowfile.Piece
	copy    *mapping // nil until it is mapped
	changes *rowfile.Changes
}

// mapOwn maps file i of the table. produce returns its content if the node has no copy.
func (l *tableLoad) mapOwn(i int, produce func() ([]byte, error)) error {
	m, err := l.open(path.Join(l.prefix, l.table.Name(i)), l.table.Files[i].SHA256, produce, func(content []byte) (err error) {
		l.files[i], err = l.table.Open(i, content)
		return err
	})
	if err == nil {
		l.copies = append(l.copies, m)
	}
	return err
}

// rebuild is mapOwn for a file that is stored as pieces.
func (l *tableLoad) rebuild(ctx context.Context, i int, pieces []rowfile.Piece) error {
	l.keepPieces(pieces)
	files := make([]*rowfile.Changes, len(pieces))
	err := readahead.Each(ctx, len(pieces), func(n int) int64 { return pieces[n].Bytes }, func(ctx context.Context, n int) (err error) {
		p := &l.pieces[n]
		if p.copy == nil {
			download := func() ([]byte, error) { return l.cache.store.Get(ctx, p.Key, p.Bytes) }
			p.copy, err = l.open(p.Key, p.SHA256, download, func(content []byte) (err error) {
				p.changes, err = p.Open(content)
				return err
			})
		}
		files[n] = p.changes
		return err
	})
	if err != nil {
		return err
	}
	return l.mapOwn(i, func() ([]byte, error) { return rowfile.Merge(files, rowfile.Part{Index: i, Count: len(l.files)}) })
}

// keepPieces replaces l.pieces. It unmaps those that are no longer needed, but keeps their copies.
func (l *tableLoad) keepPieces(pieces []rowfile.Piece) {
	next := make([]mappedPiece, len(pieces))
	for n, piece := range pieces {
		next[n].Piece = piece
	}
	for _, p := range l.pieces {
		if n := slices.Index(pieces, p.Piece); n >= 0 {
			next[n] = p
		} else if p.copy != nil && p.copy.name == "" { // No other version can find a temporary copy.
			p.copy.close()
		} else if p.copy != nil {
			p.copy.unmap()
			l.copies = append(l.copies, p.copy)
		}
	}
	l.pieces = next
}

func (l *tableLoad) release() {
	for _, m := range l.copies {
		m.close()
	}
}

// open maps the copy of a file. It calls produce if the copy is missing, or if verify rejects it.
func (l *tableLoad) open(key, hash string, produce func() ([]byte, error), verify func(content []byte) error) (*mapping, error) {
	c := l.cache
	var name string
	if c.dir != "" {
		// The key is part of the name, so that a bundle cannot get another team's file by listing its hash (I13).
		name = filepath.Join(c.dir, fmt.Sprintf("%x", sha256.Sum256([]byte(key+"\x00"+hash))))
		if file, err := os.Open(name); err == nil {
			if m, err := mapFile(file, name, verify); err == nil {
				return m, nil
			}
		}
	}
	content, err := produce()
	if err != nil {
		return nil, err
	}
	l.hasGarbage.Store(true)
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

func (m *mapping) unmap() {
	if m.content != nil {
		_ = rowdisk.Unmap(m.content) // It fails only for an invalid mapping.
	}
	m.content = nil
}

func (m *mapping) close() {
	m.unmap()
	_ = m.file.Close() // Nothing is buffered.
	if m.name != "" {
		removeUnused(m.name)
	}
}
