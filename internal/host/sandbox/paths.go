package sandbox

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// PathsOf returns the host paths that a command names: its program, its working directory, and the absolute paths
// among its arguments, the values of its --flag=value arguments, and its environment. Lists such as PATH are split.
func PathsOf(command *exec.Cmd) []string {
	dir, _ := filepath.Abs(command.Dir) // empty if the working directory was deleted
	paths := []string{dir, command.Path}
	values := slices.Clone(command.Args)
	for _, argument := range command.Args {
		if _, value, found := strings.Cut(argument, "="); found && strings.HasPrefix(argument, "-") {
			values = append(values, value)
		}
	}
	for _, variable := range command.Env {
		_, value, _ := strings.Cut(variable, "=")
		values = append(append(values, value), filepath.SplitList(value)...)
	}
	return slices.DeleteFunc(append(paths, values...), func(path string) bool { return !filepath.IsAbs(path) })
}

// entry is a file, directory or symbolic link directly below one of the private directories.
type entry struct {
	dir  int // index of the directory
	name string
}

// ReservedPrefix starts the names that Weir creates for a run in a private directory. The host's entries with such names
// are never exposed, because any user of the host could otherwise put their own files in place of the run's.
const ReservedPrefix = "weir-run-"

// maxLinks is the kernel's limit on symbolic links in one path.
const maxLinks = 40

// entriesOn returns the existing entries of dirs that are traversed when resolving paths, following symbolic links. The
// dirs themselves must be free of symbolic links.
func entriesOn(dirs, paths []string) []entry {
	var entries []entry
	seen := make(map[entry]bool)
	for _, path := range paths {
		dir, rest, links := "/", strings.Split(path, "/"), 0
		for len(rest) > 0 && links <= maxLinks {
			name := rest[0]
			rest = rest[1:]
			next := filepath.Join(dir, name)
			if name == "" || name == "." || name == ".." {
				dir = next
				continue
			}
			info, err := os.Lstat(next)
			if err != nil || (slices.Contains(dirs, dir) && strings.HasPrefix(name, ReservedPrefix)) {
				break
			}
			if e := (entry{slices.Index(dirs, dir), name}); e.dir >= 0 && !seen[e] {
				entries, seen[e] = append(entries, e), true
			}
			if info.Mode()&os.ModeSymlink == 0 {
				dir = next
				continue
			}
			target, err := os.Readlink(next)
			if err != nil {
				break
			}
			if filepath.IsAbs(target) {
				dir = "/"
			}
			rest, links = append(strings.Split(target, "/"), rest...), links+1
		}
	}
	return entries
}

// resolvedDirs returns privateDirs with symbolic links resolved. A directory that is missing, or is an alias of an
// earlier one, is returned as "".
func resolvedDirs() []string {
	dirs := make([]string, len(privateDirs))
	for i, dir := range privateDirs {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil && !slices.Contains(dirs, resolved) {
			dirs[i] = resolved
		}
	}
	return dirs
}
