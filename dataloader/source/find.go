// Package source resolves a name to files and opens them: locally, in a bucket, or in the blob store, where submitted
// files and step outputs are addressed by digest. Start with Find for names that a user supplies, and with New for the
// inputs of a step.
package source

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/internal/directory"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/text/glob"
)

// Find is like List, but returns only the paths.
func Find(ctx context.Context, name string) ([]string, error) { return Access{}.Find(ctx, name) }

// List returns the files that a name refers to: the path of a file or directory, a glob, or the same in a bucket, where
// a directory ends in a slash. A directory contributes its data files; see directory.Walk. A glob may match nothing.
func List(ctx context.Context, name string) (Listing, error) {
	return New(nil, nil).access.list(ctx, name, tableFiles)
}

func (a Access) listObjects(ctx context.Context, name string, which selection) (Listing, error) {
	l := lister{open: a.Open, which: which, tree: func(root string) (directory.Tree, error) {
		urls, err := a.Buckets.Find(ctx, join(root, "*"))
		names := make([]string, len(urls))
		for i, url := range urls {
			names[i] = lastSegment(url)
		}
		return directory.NewPaths(names), err
	}}
	if !isPrefix(name) {
		urls, err := a.Buckets.Find(ctx, name)
		if err != nil || (len(urls) == 1 && urls[0] == name) { // Reading one object needs no permission to list.
			return Listing{Paths: urls}, err
		}
		err = l.addMatches(ctx, name, urls, nil, nil)
		return l.Listing, err
	}
	urls, err := a.Buckets.Below(ctx, name)
	if err == nil && len(urls) == 0 {
		err = noDataError(name)
	}
	a.expect(urls)
	if err == nil {
		err = l.addPaths(ctx, name, urls)
	}
	return l.Listing, err
}

// isPrefix reports whether a URL refers to a directory.
func isPrefix(url string) bool {
	base, _, _ := strings.Cut(url, "?")
	return strings.HasSuffix(base, "/")
}

func (a Access) listLocal(ctx context.Context, name string, which selection) (Listing, error) {
	l := lister{open: a.Open, which: which, tree: func(root string) (directory.Tree, error) {
		return &localTree{access: a, root: root, cache: make(map[string]*localEntries)}, nil
	}}
	var files, dirs []string
	err := uid.FromEnv().Do(func() error { // List with the permissions of the run's user.
		matches := []string{name}
		if _, err := os.Stat(name); err != nil {
			matches = glob.Find(filepath.Clean(name))
		}
		for _, match := range matches {
			switch info, err := os.Stat(match); {
			case a.Private.Contains(match):
			case err == nil && info.IsDir():
				dirs = append(dirs, match)
			case !strings.HasSuffix(name, "/"):
				files = append(files, match)
			}
		}
		return nil
	})
	if err == nil {
		err = l.addMatches(ctx, name, files, dirs, l.tree)
	}
	return l.Listing, err
}

// localTree is a directory.Tree on disk. It caches listings, so that a walk sees a consistent state.
type localTree struct {
	access Access
	root   string
	cache  map[string]*localEntries
}

type localEntries struct{ files, dirs []string }

// List implements directory.Tree. It follows symbolic links, except those that lead back to an enclosing directory.
func (t *localTree) List(dir string) (files, dirs []string, err error) {
	if known := t.cache[dir]; known != nil {
		return known.files, known.dirs, nil
	}
	path := join(t.root, dir)
	if err := t.access.checkLocal(path); err != nil {
		return nil, nil, err
	}
	err = uid.FromEnv().Do(func() error {
		entries, err := os.ReadDir(path)
		for _, entry := range entries {
			child, isDir := filepath.Join(path, entry.Name()), entry.IsDir()
			if entry.Type()&os.ModeSymlink != 0 {
				target, err := os.Stat(child)
				isDir = err == nil && target.IsDir()
				if isDir && encloses(target, path) {
					continue
				}
			}
			switch {
			case t.access.Private.Contains(child):
			case entry.Type()&(os.ModeNamedPipe|os.ModeSocket) != 0 && rank(child) == directory.Never: // Sniffing it would block or fail.
			case isDir:
				dirs = append(dirs, entry.Name())
			default:
				files = append(files, entry.Name())
			}
		}
		return err
	})
	if err == nil {
		t.cache[dir] = &localEntries{files, dirs}
	}
	return files, dirs, err
}

// encloses reports whether a directory is path or one of its ancestors.
func encloses(dir os.FileInfo, path string) bool {
	path, _ = filepath.Abs(path) // The depth of a walk is bounded anyway.
	for ok := true; ok; path, ok = parent(path) {
		if info, err := os.Stat(path); err == nil && os.SameFile(info, dir) {
			return true
		}
	}
	return false
}

// Includes reports whether name referred to file, directly or through a directory, when the run was submitted.
func Includes(name, file string) bool {
	return len(Select(name, []*weirv1.InputFile{{Path: file}})) > 0
}

// Select returns the files of a run that a name referred to, including all files below a directory that it matches.
// Like Find, it prefers the literal interpretation of the name, so "day[1].csv" does not also select "day1.csv".
func Select(name string, files []*weirv1.InputFile) (selected []*weirv1.InputFile) {
	for pattern := range glob.Readings(name) {
		for _, file := range files {
			if matches, _ := filepath.Match(pattern, file.GetPath()); matches { // A malformed pattern matches nothing.
				selected = append(selected, file)
			}
		}
		if len(selected) > 0 {
			break
		}
	}
	if bucket.IsURL(name) && !isPrefix(name) {
		return selected
	}
	parts, prevLen := segments(name), len(selected)
	for pattern := range glob.Readings(strings.Join(parts, "/") + "/.") {
		for _, file := range files {
			if all := segments(file.GetPath()); len(all) > len(parts) && filepath.IsAbs(name) == filepath.IsAbs(file.GetPath()) {
				if matches, _ := filepath.Match(pattern, strings.Join(all[:len(parts)], "/")+"/."); matches {
					selected = append(selected, file)
				}
			}
		}
		if len(selected) > prevLen {
			break
		}
	}
	return selected
}
