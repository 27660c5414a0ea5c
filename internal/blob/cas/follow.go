package cas

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Errors of Follow, each within an fs.PathError that names the link.
var (
	ErrLinkCycle    = errors.New("the symbolic link points to a directory that contains it")
	ErrLinkTooLarge = errors.New("the target of the symbolic link is too large")
)

// Leaves reports whether the entry with a name in a directory is a symbolic link whose target exists, but would not be
// found from a copy of that directory. Links within the directory and dangling links are archived as links.
func Leaves(directory, name string) bool {
	link := filepath.Join(directory, filepath.FromSlash(name))
	target, err := os.Readlink(link)
	if err != nil {
		return false
	}
	real, err := filepath.EvalSymlinks(link)
	if err != nil {
		return errors.Is(err, fs.ErrPermission) // Follow reports it.
	}
	if filepath.IsAbs(target) || !filepath.IsLocal(filepath.Join(filepath.Dir(filepath.FromSlash(name)), target)) {
		return true
	}
	root, err := filepath.EvalSymlinks(directory)
	return err != nil || !contains(root, real)
}

func contains(directory, path string) bool {
	return path == directory || strings.HasPrefix(path, strings.TrimSuffix(directory, "/")+"/")
}

// Target is the content behind a symbolic link, by names from the directory that is archived.
type Target struct {
	// Names are the entries below the link, if it points to a directory.
	Names []string
	// Links are to be archived as their targets: the link itself, and those below it that leave its target.
	Links []string
	// Bytes is the size of all files.
	Bytes int64
}

// Limits bound a Target. Links to shared directories can multiply a small tree.
type Limits struct {
	Entries int
	Bytes   int64
	// Skip reports whether a file or directory is left out, by its base name. It may be nil.
	Skip func(base string) bool
}

// Follow lists the content behind a link for which Leaves is true. Errors are of type *fs.PathError.
func Follow(directory, name string, limits Limits) (Target, error) {
	f := follower{directory: directory, limits: limits}
	err := f.link(name, nil)
	if errors.Is(err, ErrLinkTooLarge) {
		err = &fs.PathError{Op: "follow", Path: f.path(name), Err: err}
	}
	return f.Target, err
}

type follower struct {
	Target
	directory string
	limits    Limits
}

func (f *follower) path(name string) string {
	return filepath.Join(f.directory, filepath.FromSlash(name))
}

// link adds the target of a link. parents are the real directories of the links through which it was reached.
func (f *follower) link(name string, parents []string) error {
	info, err := os.Stat(f.path(name))
	if err != nil {
		return err
	}
	f.Links = append(f.Links, name)
	if !info.IsDir() {
		return f.count(info.Size())
	}
	real, err := filepath.EvalSymlinks(f.path(name))
	parent, parentErr := filepath.EvalSymlinks(filepath.Dir(f.path(name)))
	parents = append(slices.Clip(parents), parent)
	if err = errors.Join(err, parentErr); err == nil && slices.ContainsFunc(parents, func(p string) bool { return contains(real, p) }) {
		err = ErrLinkCycle
	}
	if err != nil {
		return &fs.PathError{Op: "follow", Path: f.path(name), Err: err}
	}
	return f.walk(name, "", parents)
}

// walk adds the entries of the directory below, which is in the target of the link root.
func (f *follower) walk(root, below string, parents []string) error {
	entries, err := os.ReadDir(f.path(root + "/" + below))
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if f.limits.Skip != nil && f.limits.Skip(entry.Name()) {
			continue
		}
		name := below + entry.Name()
		f.Names = append(f.Names, root+"/"+name)
		size := int64(0)
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() { // The archive reports a file that has gone.
			size = info.Size()
		}
		switch err = f.count(size); {
		case err != nil:
		case entry.IsDir():
			err = f.walk(root, name+"/", parents)
		case entry.Type() == fs.ModeSymlink && Leaves(f.path(root), name):
			err = f.link(root+"/"+name, parents)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) count(bytes int64) error {
	if f.Bytes += bytes; f.Bytes > f.limits.Bytes || len(f.Names) > f.limits.Entries {
		return ErrLinkTooLarge
	}
	return nil
}
