// Package directory decides which files of a directory tree form a table, and parses Hive partition paths. It performs
// no I/O: the caller supplies a Tree. Start with Walk.
package directory

import (
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
)

// Tree lists a directory, given by its slash-separated path below the root. The root is ".". Names are sorted.
type Tree interface {
	List(dir string) (files, dirs []string, err error)
}

// Rank is the likelihood that a file in a directory holds records, judged by its name.
type Rank int

// Values of Rank.
const (
	Never    Rank = iota // such as _SUCCESS
	Fallback             // such as notes.txt, which is read only if there are no other data files
	Always
)

// Format is a table format that keeps a transaction log beside its data files. Such a directory also contains deleted
// and uncommitted records, so it cannot be read as plain files.
type Format struct {
	Name string
	// Dir is a subdirectory of the table's root, and Pattern matches a file in it.
	Dir, Pattern string
}

// Delta is Delta Lake.
var Delta = Format{"Delta Lake", "_delta_log", "[0-9]*"}

// Iceberg is Apache Iceberg.
var Iceberg = Format{"Apache Iceberg", "metadata", "*.metadata.json*"}

// Formats are the table formats that Walk recognizes.
var Formats = []Format{
	Delta,
	Iceberg,
	{"Apache Hudi", ".hoodie", "hoodie.properties"},
	{"Apache Paimon", "snapshot", "snapshot-[0-9]*[0-9]"},
	{"Apache Paimon", "snapshot", "snapshot-[0-9]"},
}

// Matches reports whether the files of the subdirectory f.Dir identify the format.
func (f Format) Matches(files []string) bool {
	return slices.ContainsFunc(files, func(name string) bool {
		matches, _ := path.Match(f.Pattern, name) // The patterns are constants.
		return matches
	})
}

// FormatOf returns the format of the table whose root is dir, or nil.
func FormatOf(tree Tree, dir string) (*Format, error) {
	_, dirs, err := tree.List(dir)
	if err != nil {
		return nil, err
	}
	for _, format := range Formats {
		if !slices.Contains(dirs, format.Dir) {
			continue
		}
		if files, _, err := tree.List(path.Join(dir, format.Dir)); err == nil && format.Matches(files) {
			return &format, nil
		}
	}
	return nil, nil
}

// maxDepth bounds the levels of subdirectories.
const maxDepth = 32

// Result lists paths below the root.
type Result struct {
	Files []string
	// Skipped are subdirectories, with a trailing slash, and files that may hold records but are not read.
	Skipped []string
	// Merged are the subdirectories that are read although they are not partitions.
	Merged []string
}

// Walk selects the data files of a tree. rank gets their paths below the root.
// Each directory contributes the first of these that yields a file: its files of
// rank Always, its key=value subdirectories, its files of rank Fallback, its other subdirectories.
//
// The result is the same for every subset of the tree that contains the selected files. A worker relies on that when it
// repeats the walk over the files that a run recorded.
func Walk(tree Tree, rank func(name string) Rank) (Result, error) {
	r, err := walk(tree, rank, ".")
	if slices.ContainsFunc(r.Files, func(file string) bool { return rank(file) == Always }) {
		r.Files = slices.DeleteFunc(r.Files, func(file string) bool {
			skip := rank(file) == Fallback
			if skip {
				r.Skipped = append(r.Skipped, file)
			}
			return skip
		})
	}
	return r, err
}

// Every returns all files below dir that may hold records. Unlike with Walk, adding a file never deselects another.
func Every(tree Tree, rank func(name string) Rank, dir string) (found []string, err error) {
	files, dirs, err := listPlain(tree, dir)
	if err != nil {
		return nil, err
	}
	for _, name := range files {
		if rank(name) != Never {
			found = append(found, path.Join(dir, name))
		}
	}
	for _, name := range dirs {
		if Hidden(name) {
			continue
		}
		sub, err := Every(tree, rank, path.Join(dir, name))
		if err != nil {
			return nil, err
		}
		found = append(found, sub...)
	}
	return found, nil
}

// listPlain lists a directory, unless it is too deep or is a table with a transaction log.
func listPlain(tree Tree, dir string) (files, dirs []string, err error) {
	if strings.Count(dir, "/") >= maxDepth {
		return nil, nil, fmt.Errorf("%s: more than %d levels of subdirectories; specify a directory closer to the data", dir, maxDepth)
	}
	format, err := FormatOf(tree, dir)
	if err != nil {
		return nil, nil, err
	}
	if format != nil {
		return nil, nil, fmt.Errorf("subdirectory %s is a table in the %s format, which cannot be combined with other files; specify only that directory",
			dir, format.Name)
	}
	return tree.List(dir)
}

func walk(tree Tree, rank func(string) Rank, dir string) (r Result, err error) {
	files, dirs, err := listPlain(tree, dir)
	if err != nil {
		return r, err
	}
	var groups [4][]string // in the order of preference
	for _, name := range files {
		switch rank(path.Join(dir, name)) {
		case Always:
			groups[0] = append(groups[0], path.Join(dir, name))
		case Fallback:
			groups[2] = append(groups[2], path.Join(dir, name))
		}
	}
	for _, name := range dirs {
		switch {
		case Hidden(name):
		case IsPartition(name):
			groups[1] = append(groups[1], path.Join(dir, name)+"/")
		default:
			groups[3] = append(groups[3], path.Join(dir, name)+"/")
		}
	}
	for i, group := range groups {
		switch {
		case len(r.Files) > 0:
			r.Skipped = append(r.Skipped, group...)
		case i%2 == 0:
			r.Files = group
		default:
			for _, child := range group {
				sub, err := walk(tree, rank, path.Clean(child))
				if err != nil {
					return r, err
				}
				if i == 3 && len(sub.Files) > 0 {
					r.Merged = append(r.Merged, child)
				}
				r.Files = append(r.Files, sub.Files...)
				r.Skipped = append(r.Skipped, sub.Skipped...)
			}
		}
	}
	return r, nil
}

// All returns every file of a tree.
func All(tree Tree, dir string) ([]string, error) {
	return collect(tree, dir, func(string) bool { return true })
}

// Visible is like All, but omits files and directories whose names start with a dot.
func Visible(tree Tree, dir string) ([]string, error) {
	visible, _, err := SplitHidden(tree, dir)
	return visible, err
}

// SplitHidden is like Visible, and also returns the files and directories that it omits.
func SplitHidden(tree Tree, dir string) (visible, hidden []string, err error) {
	visible, err = collect(tree, dir, func(name string) bool {
		isHidden := strings.HasPrefix(path.Base(name), ".")
		if isHidden {
			hidden = append(hidden, name)
		}
		return !isHidden
	})
	return visible, hidden, err
}

func collect(tree Tree, dir string, keep func(name string) bool) ([]string, error) {
	if strings.Count(dir, "/") >= maxDepth {
		return nil, fmt.Errorf("%s: more than %d levels of subdirectories", dir, maxDepth)
	}
	files, dirs, err := tree.List(dir)
	if err != nil {
		return nil, err
	}
	var all []string
	for _, name := range files {
		if keep(path.Join(dir, name)) {
			all = append(all, path.Join(dir, name))
		}
	}
	for _, name := range dirs {
		if !keep(path.Join(dir, name)) {
			continue
		}
		sub, err := collect(tree, path.Join(dir, name), keep)
		if err != nil {
			return nil, err
		}
		all = append(all, sub...)
	}
	return all, nil
}

// Hidden reports whether a directory holds a writer's temporary files or metadata, such as _temporary.
func Hidden(name string) bool {
	return strings.HasPrefix(name, ".") || (strings.HasPrefix(name, "_") && !IsPartition(name))
}

// IsPartition reports whether the name of a directory has the form key=value.
func IsPartition(name string) bool { return strings.Index(name, "=") > 0 }

// Partition parses the name of a key=value directory. Writers percent-encode special characters. A null value is empty.
func Partition(name string) (key, value string) {
	key, value, _ = strings.Cut(name, "=")
	if value == "__HIVE_DEFAULT_PARTITION__" {
		value = ""
	}
	return unescape(key), unescape(value)
}

func unescape(text string) string {
	if unescaped, err := url.PathUnescape(text); err == nil {
		return unescaped
	}
	return text // such as discount=10%
}

// Paths is a Tree in memory: the sorted names of files and subdirectories, by directory.
type Paths map[string]*entries

type entries struct{ files, dirs []string }

// NewPaths returns the tree of the given slash-separated file paths.
func NewPaths(paths []string) Paths {
	tree := Paths{".": {}}
	var add func(dir string) *entries
	add = func(dir string) *entries {
		if tree[dir] == nil {
			tree[dir] = &entries{}
			parent := add(path.Dir(dir))
			parent.dirs = append(parent.dirs, path.Base(dir))
		}
		return tree[dir]
	}
	for _, file := range paths {
		e := add(path.Dir(file))
		e.files = append(e.files, path.Base(file))
	}
	for _, e := range tree {
		slices.Sort(e.files)
		slices.Sort(e.dirs)
	}
	return tree
}

// List implements Tree.
func (p Paths) List(dir string) (files, dirs []string, err error) {
	if e := p[dir]; e != nil {
		return e.files, e.dirs, nil
	}
	return nil, nil, nil
}
