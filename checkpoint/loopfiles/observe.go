package loopfiles

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"
)

const (
	maxEntries = 200_000
	tailBytes  = 64
	// volatileSteps is the number of consecutive steps that must rewrite a file for it to be volatile.
	volatileSteps = 4
)

// file is the observed state of a path. Its entry has no Digest and no Upload until the content is stored.
type file struct {
	entry
	info fs.FileInfo
	tail []byte // The last bytes, which distinguish an append from a rewrite.

	isAppended bool   // All pending changes are appends.
	changedAt  uint64 // version of the last change
	streak     int    // number of consecutive versions up to changedAt with a change
}

// isVolatile reports whether the pending changes of a file may be stored later. f is nil for a deleted file.
func (f *file) isVolatile(version uint64) bool {
	if f == nil || !f.Mode.IsRegular() {
		return false
	}
	return f.isAppended || (f.changedAt == version && f.streak >= volatileSteps)
}

// observe updates t.files and t.pending. Unless isThorough is set, it looks only at what the watcher reports.
func (t *Tracker) observe(isThorough bool) error {
	events, isComplete := t.watcher.drain()
	needsScan := isThorough || !isComplete
	written := make(map[string]bool)
	for _, e := range events {
		if !t.concerns(e.name) {
			continue
		}
		written[e.name] = true
		needsScan = needsScan || !e.isWrite || t.files[e.name] == nil
	}
	if !needsScan && len(written) == 0 {
		return nil
	}
	return t.cfg.User.Do(func() error {
		if needsScan {
			t.scan(written)
			return nil
		}
		for name := range written {
			if info, err := os.Stat(t.path(name)); err == nil && info.Mode().IsRegular() && t.files[name].Mode.IsRegular() {
				t.files[name] = t.examine(name, info, true)
			}
		}
		return nil
	})
}

// concerns reports whether a path is an output, is within one, or leads to one.
func (t *Tracker) concerns(name string) bool {
	return slices.ContainsFunc(t.cfg.Paths, func(root string) bool { return isWithin(name, root) || isWithin(root, name) })
}

func isWithin(name, dir string) bool {
	if dir == "." {
		return filepath.IsLocal(name)
	}
	return name == dir || strings.HasPrefix(name, dir+"/")
}

// scan looks at all outputs. Like the step's outputs, it follows a symbolic link only if that is the output itself.
func (t *Tracker) scan(written map[string]bool) {
	found := make(map[string]*file, len(t.files))
	var omitted []string
	var visit func(name string, stat func(string) (fs.FileInfo, error))
	visit = func(name string, stat func(string) (fs.FileInfo, error)) {
		info, err := stat(t.path(name))
		if found[name] != nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
			return
		}
		if err != nil || !utf8.ValidString(name) {
			omitted = append(omitted, name)
			return
		}
		if info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 { // Pipes, sockets and devices are not outputs.
			return
		}
		found[name] = t.examine(name, info, written[name])
		if !info.IsDir() {
			return
		}
		t.watcher.add(name, t.path(name))
		children, err := os.ReadDir(t.path(name))
		if err != nil || len(found)+len(children) > maxEntries {
			omitted = append(omitted, name)
			return
		}
		for _, child := range children {
			visit(filepath.Join(name, child.Name()), os.Lstat)
		}
	}
	for _, root := range t.cfg.Paths {
		t.watchPathTo(root)
		visit(root, os.Stat)
	}
	for name := range t.files {
		if found[name] == nil {
			t.pending[name] = true
		}
	}
	t.mustStore = t.mustStore || !slices.Equal(omitted, t.omitted)
	t.files, t.omitted = found, omitted
}

// watchPathTo watches an output, and the directories in which it can appear.
func (t *Tracker) watchPathTo(name string) {
	for {
		t.watcher.add(name, t.path(name))
		parent := filepath.Dir(name)
		if parent == name {
			return
		}
		name = parent
	}
}

// examine returns the state of a path, and marks it as pending if it has changed. A write within one tick of the file
// system's clock may leave no other trace than isWritten.
func (t *Tracker) examine(name string, info fs.FileInfo, isWritten bool) *file {
	old := t.files[name]
	f := &file{entry: entry{Mode: info.Mode() & (fs.ModeType | fs.ModePerm)}, info: info, changedAt: t.saved.Version, streak: 1}
	if !info.Mode().IsRegular() {
		if !info.IsDir() {
			f.Link, _ = os.Readlink(t.path(name)) // If the link has just been deleted, the next scan notices it.
		}
		if old == nil || old.entry != f.entry {
			t.pending[name] = true
		}
		return f
	}
	f.Modified, f.Bytes = info.ModTime().UnixNano(), info.Size()
	isSameFile := old != nil && old.Mode == f.Mode && os.SameFile(old.info, info)
	if isSameFile && !isWritten && old.Modified == f.Modified && old.info.Size() == info.Size() {
		return old
	}
	f.tail = readTail(t.path(name), info.Size())
	if old != nil && old.changedAt+1 == f.changedAt {
		f.streak = old.streak + 1
	}
	if isSameFile && (old.isAppended || !t.pending[name]) {
		f.isAppended = len(old.tail) > 0 && info.Size() > old.info.Size() && old.isIntact(t.path(name))
	}
	t.pending[name] = true
	return f
}

// isIntact reports whether the file at path seems to begin with the content that f had.
func (f *file) isIntact(path string) bool { return bytes.Equal(f.tail, readTail(path, f.info.Size())) }

// arePendingIntact reports whether the pending files still have the content of the last Save, perhaps with more after it.
func (t *Tracker) arePendingIntact() bool {
	intact := true
	err := t.cfg.User.Do(func() error {
		for name := range t.pending {
			f := t.files[name]
			info, err := os.Stat(t.path(name))
			if f == nil || err != nil {
				intact = false
				continue
			}
			intact = intact && f.isIntact(t.path(name)) && (f.isAppended || info.ModTime().UnixNano() == f.Modified)
		}
		return nil
	})
	return intact && err == nil
}

// readTail returns the bytes of a file that precede an offset, or nil if they cannot be read.
func readTail(path string, end int64) []byte {
	source, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer source.Close() // read-only
	tail := make([]byte, min(end, tailBytes))
	if _, err := source.ReadAt(tail, end-int64(len(tail))); err != nil {
		return nil
	}
	return tail
}

// event reports a change of a path. isWrite means that only its content has changed.
type event struct {
	name    string
	isWrite bool
}
