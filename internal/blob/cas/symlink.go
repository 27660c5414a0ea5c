package cas

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Errors returned by Follow, wrapped in an fs.PathError that names the link.
var (
	ErrLinkCycle    = errors.New("the symbolic link points to a directory that contains it")
	ErrLinkTooLarge = errors.New("the target of the symbolic link is too large")
)

// IsExternalLink reports whether the entry name in directory is a symbolic link whose target exists but would not
// resolve in a copy of the directory. Internal and dangling links are archived as links.
func IsExternalLink(directory, name string) bool {
	link := filepath.Join(directory, filepath.FromSlash(name))
	target, err := os.Readlink(link)
	if err != nil {
		return false
	}
	resolved, err := filepath.EvalSymlinks(link)
	if err != nil {
		return errors.Is(err, fs.ErrPermission) // Follow reports it.
	}
	if filepath.IsAbs(target) || !filepath.IsLocal(filepath.Join(filepath.Dir(filepath.FromSlash(name)), target)) {
		return true
	}
	root, err := filepath.EvalSymlinks(directory)
	return err != nil || !contains(root, resolved)
}

func contains(directory, path string) bool {
	return path == directory || strings.HasPrefix(path, strings.TrimSuffix(directory, "/")+"/")
}

// Target describes the content behind a symbolic link. Names are relative to the archived directory.
type Target struct {
	// Names are the entries below the link, if it points to a directory.
	Names []string
	// Links are the links to archive as their targets: the link itself, and the links below it that escape its target.
	Links []string
	// Bytes is the total size of the files.
	Bytes int64
}

// Limits bound the size of a Target, because links to shared directories can blow up a small tree.
type Limits struct {
	Entries int
	Bytes   int64
	// Skip reports whether to omit the file or directory with this base name. It may be nil.
	Skip func(base string) bool
}

// Follow lists the content behind a link for which IsExternalLink is true. Errors are of type *fs.PathError.
func Follow(directory, name string, limits Limits) (Target, error) {
	f := follower{directory: directory, limits: limits}
	err := f.addLink(name, nil)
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

// addLink adds the target of a link. parents holds the resolved directories of the links followed so far, for cycle
// detection.
func (f *follower) addLink(name string, parents []string) error {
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

// walk adds the entries of subdir, a directory within the target of the link root.
func (f *follower) walk(root, subdir string, parents []string) error {
	entries, err := os.ReadDir(f.path(root + "/" + subdir))
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if f.limits.Skip != nil && f.limits.Skip(entry.Name()) {
			continue
		}
		name := subdir + entry.Name()
		f.Names = append(f.Names, root+"/"+name)
		size := int64(0)
		if info, err := entry.Info(); err == nil && info.Mode().IsRegular() { // A vanished file is reported later, by the archiver.
			size = info.Size()
		}
		switch err = f.count(size); {
		case err != nil:
		case entry.IsDir():
			err = f.walk(root, name+"/", parents)
		case entry.Type() == fs.ModeSymlink && IsExternalLink(f.path(root), name):
			err = f.addLink(root+"/"+name, parents)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) count(bytes int64) error {
	f.Bytes += bytes
	if f.Bytes > f.limits.Bytes || len(f.Names) > f.limits.Entries {
		return ErrLinkTooLarge
	}
	return nil
}

// FindExternalLink returns the name of a symbolic link in an archive whose target is outside it, or "".
func FindExternalLink(archive io.Reader) (string, error) {
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return "", nil
		case err != nil:
			return "", err
		case h.Typeflag == tar.TypeSymlink && (path.IsAbs(h.Linkname) || !filepath.IsLocal(path.Join(path.Dir(h.Name), h.Linkname))):
			return h.Name, nil
		}
	}
}
