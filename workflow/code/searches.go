package code

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// dataPattern matches a glob for data. Scripts also search ignored paths for checkpoints and logs, and correctly find none.
var dataPattern = regexp.MustCompile(`(?i)\.(csv|tsv|parquet|arrow|feather|tfrecords?|libsvm|jpe?g|png|wav|flac|mp3|mp4)(\.gz|\.zst)?$|` +
	`(^|/)(data|datasets?)/`)

// IgnoredPaths returns the paths that an upload has left out because Git ignores them.
func IgnoredPaths(origin *weirv1.CodeOrigin) (paths []string) {
	for _, omitted := range origin.GetOmitted() {
		if omitted.GetReason() == Ignored {
			paths = append(paths, omitted.Path)
		}
	}
	return paths
}

// CheckSearches returns an error if a command that has ended has searched for data that its upload has left out. patterns are its
// globs, relative to its work directory. A search is harmless if the command has since created the data, as for a download.
func CheckSearches(patterns, ignored []string, workDir fs.FS) error {
	for _, pattern := range patterns {
		if !dataPattern.MatchString(pattern) {
			continue
		}
		segments := strings.Split(pattern, "/")
		i := slices.IndexFunc(ignored, func(name string) bool { return isSearched(name, segments) && !exists(workDir, name) })
		if i >= 0 && !hasMatch(workDir, segments) {
			return fmt.Errorf("the command found no files for %.200s: %s was not uploaded, because %s; if the command does not need it, "+
				"move it out of the code directory", pattern, ignored[i], explanations[Ignored])
		}
	}
	return nil
}

// isSearched reports whether a pattern matches a path, or names it as a directory. A wildcard that merely passes through an
// ignored directory, such as .venv, is no evidence.
func isSearched(name string, pattern []string) bool {
	segments := strings.Split(name, "/")
	isNamed := len(segments) < len(pattern) && slices.Equal(segments, pattern[:len(segments)])
	return isNamed || matches(pattern, segments)
}

// matches is path.Match by segments, in which ** stands for any number of directories. As in Python's glob, a wildcard does not
// match a hidden name.
func matches(pattern, name []string) bool {
	if len(pattern) == 0 || len(name) == 0 {
		return len(pattern) == len(name)
	}
	isHidden := strings.HasPrefix(name[0], ".") && !strings.HasPrefix(pattern[0], ".")
	if pattern[0] == "**" {
		return matches(pattern[1:], name) || (!isHidden && (matches(pattern, name[1:]) || matches(pattern[1:], name[1:])))
	}
	isMatch, _ := path.Match(strings.ReplaceAll(pattern[0], "[!", "[^"), name[0]) // A malformed pattern matches nothing.
	return isMatch && !isHidden && matches(pattern[1:], name[1:])
}

func exists(dir fs.FS, name string) bool {
	_, err := fs.Lstat(dir, name)
	return err == nil
}

// hasMatch reports whether a pattern may match in a directory. A symbolic link to a directory may hide matches.
func hasMatch(dir fs.FS, pattern []string) (isFound bool) {
	_ = fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error { // An unreadable directory has no match.
		if err != nil || name == "." {
			return nil
		}
		segments := strings.Split(name, "/")
		if matches(pattern, segments) || (entry.Type() == fs.ModeSymlink && mayContain(pattern, segments)) {
			isFound = true
			return fs.SkipAll
		}
		if entry.IsDir() && !mayContain(pattern, segments) {
			return fs.SkipDir
		}
		return nil
	})
	return isFound
}

// mayContain reports whether a pattern can match below a directory.
func mayContain(pattern, dir []string) bool {
	for n := range len(pattern) + 1 {
		if matches(pattern[:n], dir) {
			return true
		}
	}
	return false
}
