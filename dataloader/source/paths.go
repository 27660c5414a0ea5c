package source

import (
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/directory"
	"github.com/weir-ml/weir/internal/blob/bucket"
)

// The functions of this file treat local paths, stored paths and bucket URLs alike. They never access a file.

// parseURL returns nil for a path that is not a URL.
func parseURL(name string) *url.URL {
	if !bucket.IsURL(name) {
		return nil
	}
	u, _ := url.Parse(name) // Opening it reports the error.
	return u
}

// segments splits a path. The segments of a URL are decoded, and the first is the bucket.
func segments(name string) []string {
	if u := parseURL(name); u != nil {
		return strings.Split(strings.TrimSuffix(u.Scheme+":"+u.Host+u.Path, "/"), "/")
	}
	name = filepath.ToSlash(filepath.Clean(name))
	if name == "." {
		return nil
	}
	return strings.Split(strings.TrimSuffix(name, "/"), "/")
}

func lastSegment(name string) string {
	if all := segments(name); len(all) > 0 {
		return all[len(all)-1]
	}
	return ""
}

// join appends a slash-separated relative path.
func join(dir, name string) string {
	if u := parseURL(dir); u != nil {
		u.Path, u.RawPath = joinKey(u.Path, name), ""
		return u.String()
	}
	return filepath.Join(dir, filepath.FromSlash(name))
}

// joinKey is path.Join for the path of a URL. It keeps the empty segments of dir, because a//b and a/b are different keys.
func joinKey(dir, name string) string {
	parts := strings.Split(strings.TrimSuffix(dir, "/"), "/") // The first is empty.
	for part := range strings.SplitSeq(name, "/") {
		switch part {
		case "", ".":
		case "..":
			parts = parts[:max(len(parts)-1, 1)]
		default:
			parts = append(parts, part)
		}
	}
	if parts[len(parts)-1] == "" { // Only a trailing slash shows that the last segment exists.
		parts = append(parts, "")
	}
	return strings.Join(parts, "/")
}

func parent(name string) (string, bool) {
	dir := join(name, "..")
	return dir, len(segments(dir)) < len(segments(name))
}

// Relative returns the segments of a file's path below the directory that name refers to, or below the literal prefix
// of a glob. Only directories in that part are partitions. The result is empty if name is the file itself.
func Relative(name, file string) []string {
	literal, all := segments(name), segments(file)
	n := 0
	for n < min(len(literal), len(all)) && literal[n] == all[n] {
		n++
	}
	return all[n:]
}

// CommonDirectory returns the deepest directory that contains all the files.
func CommonDirectory(files []string) string {
	dir, ok := parent(files[0])
	for _, file := range files {
		for ok && len(Relative(dir, file))+len(segments(dir)) != len(segments(file)) {
			dir, ok = parent(dir)
		}
	}
	return dir
}

// pathMap maps relative paths to the full paths of the files below a directory.
type pathMap map[string]string

func (c pathMap) pathOf(name string) string { return c[name] }

func (c pathMap) tree() directory.Tree { return directory.NewPaths(slices.Collect(maps.Keys(c))) }

// splitAt returns the directory of the first depth segments of a path, and the rest without repeated slashes. Both are
// empty if the path has no more segments.
func splitAt(file string, depth int) (dir, relative string) {
	all := segments(file)
	if len(all) <= depth {
		return "", ""
	}
	dir = join(file, strings.Repeat("../", len(all)-depth))
	return dir, strings.Join(slices.DeleteFunc(all[depth:], func(part string) bool { return part == "" }), "/")
}

// groupByDirectory separates the paths that name matches from those below a directory that name matches. If several keys
// in a directory differ only in repeated slashes, only the shortest is kept.
func groupByDirectory(name string, paths []string) (files, dirs []string, byDir map[string]pathMap) {
	depth, byDir := len(segments(name)), make(map[string]pathMap)
	for _, file := range paths {
		dir, relative := splitAt(file, depth)
		if relative == "" {
			files = append(files, file)
			continue
		}
		if byDir[dir] == nil {
			dirs, byDir[dir] = append(dirs, dir), make(pathMap)
		}
		if other, exists := byDir[dir][relative]; !exists || len(file) < len(other) {
			byDir[dir][relative] = file
		}
	}
	return files, dirs, byDir
}
