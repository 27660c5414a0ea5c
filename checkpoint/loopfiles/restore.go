package loopfiles

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/blob/cas"
)

// Request describes a script that continues at a version.
type Request struct {
	At Point
	// Parent is the training job of the checkpoint from which the lineage starts, and ParentAt is that checkpoint. A fork
	// has its parent's files until it has stored its own.
	Parent   string
	ParentAt Point
	// RollsBack means that the script has trained, and so may have created files after this version.
	RollsBack bool
	// Open lists the files that the script has open for writing, which are never deleted. Files in Busy are not modified
	// either. With OnlyMissing, no existing file is modified.
	Open, Busy  []string
	OnlyMissing bool
}

// Restore returns the files to their state at a version. The warnings name the files that cannot be restored.
func (t *Tracker) Restore(ctx context.Context, request Request) (warnings []string, err error) {
	t.saved, t.mustStore = request.At, true
	if err := t.observe(true); err != nil {
		return nil, err
	}
	if request.At.Version == 0 && !request.RollsBack && t.leftovers == nil { // The job begins.
		return nil, t.storeAll(ctx)
	}
	r := restorer{Tracker: t, Request: request, training: t.cfg.Training}
	s, err := r.find(ctx)
	if errors.Is(err, errNoSnapshot) || cas.IsPermanent(err) {
		return []string{lostWarning(t.cfg.Paths, request.At.Version, "their saved state is missing or damaged")}, nil
	} else if err != nil {
		return nil, err
	}
	if err := t.cfg.User.Do(func() error { r.deleteLater(s); return nil }); err != nil {
		return nil, err
	}
	restored, err := r.restoreEntries(ctx, s)
	if err != nil {
		return nil, err
	}
	if err := t.observe(true); err != nil {
		return nil, err
	}
	for _, f := range t.files { // Sweep keeps only the contents of the snapshot.
		f.Upload = ""
	}
	for _, name := range restored {
		if f, e := t.files[name], s.Entries[name]; f != nil && r.training == t.cfg.Training && f.Bytes == e.Bytes {
			f.Digest, f.Upload = e.Digest, e.Upload
		}
	}
	return r.warnings(s), nil
}

// restorer is the state of one call of Restore.
type restorer struct {
	*Tracker
	Request
	training string // the training job that has stored the snapshot

	// The paths that were not restored, by cause.
	inUse, outside, failed []string
}

var errNoSnapshot = errors.New("no snapshot")

func (r *restorer) find(ctx context.Context) (snapshot, error) {
	snapshots, err := list(ctx, r.store, r.training)
	p, ok := resolve(snapshots, r.At)
	if err == nil && !ok && r.Parent != "" && r.Parent != r.training {
		r.training = r.Parent
		snapshots, err = list(ctx, r.store, r.training)
		p, ok = resolve(snapshots, r.ParentAt)
	}
	if err != nil {
		return snapshot{}, err
	}
	if !ok {
		return snapshot{}, errNoSnapshot
	}
	return read(ctx, r.store, r.training, p)
}

// deleteLater deletes the paths that were created after the snapshot. It keeps the paths that a restarted script has
// created, such as a directory named after the script's start time.
func (r *restorer) deleteLater(s snapshot) {
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(r.files))) { // A directory follows its content.
		_, isStored := s.Entries[name]
		isOmitted := slices.ContainsFunc(s.Omitted, func(omitted string) bool { return isWithin(name, omitted) })
		if isStored || isOmitted || (!r.RollsBack && !r.leftovers[name]) {
			continue
		}
		isDir := r.files[name].Mode.IsDir()
		if isDir && (r.OnlyMissing || r.isOutside(name)) {
			continue
		}
		if !r.mayChange(name, r.Open) {
			continue
		}
		if err := os.Remove(r.path(name)); err != nil && !isDir { // A directory may have files that stay.
			r.failed = append(r.failed, name)
		}
	}
}

// mayChange reports whether an existing path may be replaced or deleted, and otherwise records why not.
func (r *restorer) mayChange(name string, protected []string) bool {
	isThisFile := func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && os.SameFile(info, r.files[name].info)
	}
	switch {
	case r.isOutside(name):
		r.outside = append(r.outside, name)
	case r.OnlyMissing || slices.ContainsFunc(protected, isThisFile):
		r.inUse = append(r.inUse, name)
	default:
		return true
	}
	return false
}

// isOutside reports whether a path is outside the script's directory, where other programs may use it too.
func (r *restorer) isOutside(name string) bool {
	dir, err := filepath.EvalSymlinks(r.cfg.Dir)
	if err != nil {
		return true
	}
	path := r.path(name)
	if !slices.Contains(r.cfg.Paths, name) { // It may be a link itself.
		path = filepath.Dir(path)
	}
	resolved, err := filepath.EvalSymlinks(path)
	return err != nil || !isWithin(resolved, dir)
}

// restoreEntries restores the entries of a snapshot, and returns those that now match it.
func (r *restorer) restoreEntries(ctx context.Context, s snapshot) (restored []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(s.Entries)) { // A directory precedes its content.
		if filepath.Clean(name) != name || !slices.ContainsFunc(r.cfg.Paths, func(root string) bool { return isWithin(name, root) }) {
			continue // It is no longer an output.
		}
		e, matches, mayChange := s.Entries[name], false, true
		if err := r.cfg.User.Do(func() error {
			if f := r.files[name]; f != nil {
				matches = r.matches(name, f, e)
				mayChange = matches || r.mayChange(name, r.Busy)
			}
			return nil
		}); err != nil {
			return nil, err
		}
		if !mayChange {
			continue
		}
		if !matches {
			err = r.restoreEntry(ctx, name, e)
		}
		switch {
		case err == nil:
			restored = append(restored, name)
		case errors.Is(err, errLocal) || cas.IsPermanent(err):
			r.failed, err = append(r.failed, name), nil
		default:
			return nil, fmt.Errorf("restore the output file %s: %w", name, err)
		}
	}
	return restored, nil
}

func (r *restorer) matches(name string, f *file, e entry) bool {
	if f.Mode.Type() != e.Mode.Type() || f.Link != e.Link || f.Bytes != e.Bytes {
		return false
	}
	if !f.Mode.IsRegular() || f.Digest != "" {
		return f.Digest == e.Digest
	}
	source, err := os.OpenFile(r.path(name), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer source.Close() // read-only
	hash := sha256.New()
	_, err = io.Copy(hash, io.LimitReader(source, e.Bytes))
	return err == nil && hex.EncodeToString(hash.Sum(nil)) == e.Digest
}

// errLocal is wrapped by errors from the script's file system, which a retry would not fix.
var errLocal = errors.New("the path cannot be written")

func (r *restorer) restoreEntry(ctx context.Context, name string, e entry) (err error) {
	path := r.path(name)
	var content *cas.Reader
	if e.Mode.IsRegular() {
		if content, err = contents(r.store, r.training, e.Upload).Open(ctx, e.Digest); err != nil {
			return err
		}
	}
	var target *os.File
	if err := r.cfg.User.Do(func() (err error) {
		target, err = create(path, e)
		return err
	}); err != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	if target == nil {
		return nil
	}
	_, err = content.WriteTo(target) // The store needs this process's own privileges.
	if err = errors.Join(err, target.Close()); err != nil {
		return err
	}
	return r.cfg.User.Do(func() error {
		if err := errors.Join(os.Chmod(path, e.Mode.Perm()), os.Chtimes(path, time.Time{}, time.Unix(0, e.Modified))); err != nil {
			return fmt.Errorf("%w: %w", errLocal, err)
		}
		return nil
	})
}

// create makes a directory or a link, or returns an empty file. It reuses an existing file, because the script may have
// it open, unless the file has other hard links.
func create(path string, e entry) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	if info, err := os.Lstat(path); err == nil && (!e.Mode.IsRegular() || !isReusable(info)) {
		if err := os.RemoveAll(path); err != nil {
			return nil, err
		}
	}
	switch {
	case e.Mode.IsDir():
		return nil, os.Mkdir(path, e.Mode.Perm()|0o700)
	case e.Mode&fs.ModeSymlink != 0:
		return nil, os.Symlink(e.Link, path)
	}
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0o600)
}

func isReusable(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 1 && info.Mode().IsRegular() && info.Mode()&0o200 != 0
}

func (r *restorer) warnings(s snapshot) (warnings []string) {
	add := func(names []string, cause string) {
		if len(names) > 0 {
			warnings = append(warnings, lostWarning(names, r.At.Version, cause))
		}
	}
	add(s.Behind, fmt.Sprintf("files that change this often are not stored with every step, so the changes after step %d are lost; "+
		"write such a file less often, or print the values", s.Exact))
	add(r.inUse, "the script may have them open, so they were left as they are; close each file after writing it")
	add(r.outside, "they are outside the script's directory, so they were left as they are; use relative paths")
	add(slices.Concat(s.Omitted, r.failed), fmt.Sprintf("they could not be read or written; check their permissions, "+
		"and use at most %d files with UTF-8 names", maxEntries))
	return warnings
}

func lostWarning(names []string, version uint64, cause string) string {
	const maxNames = 10
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	listed := strings.Join(names[:min(len(names), maxNames)], ", ")
	if len(names) > maxNames {
		listed += fmt.Sprintf(" and %d more", len(names)-maxNames)
	}
	return fmt.Sprintf("output files %s: not restored to their state at step %d, where replica 0 resumed; %s", listed, version, cause)
}
