// Package glob matches file names against patterns that may start with a literal directory.
//
// Weir makes users' patterns absolute, so a pattern may start with directories whose names accidentally contain
// metacharacters, such as "/home/ada/project[old]". This package treats the longest prefix that matches as written as a
// literal. Only Find and In access the file system. All other code uses this package instead of filepath.Glob.
package glob

import (
	"iter"
	"path/filepath"
	"strings"
)

var quoter = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)

// Quote returns the pattern that matches exactly path.
func Quote(path string) string { return quoter.Replace(path) }

// Readings yields the interpretations of pattern in the syntax of filepath.Match, most literal first. Each treats one
// more trailing segment as a pattern.
func Readings(pattern string) iter.Seq[string] {
	return func(yield func(string) bool) {
		previous := ""
		for prefixLen := len(pattern); ; prefixLen = max(strings.LastIndexByte(pattern[:prefixLen], '/'), 0) {
			if candidate := Quote(pattern[:prefixLen]) + pattern[prefixLen:]; candidate != previous {
				if !yield(candidate) {
					return
				}
				previous = candidate
			}
			if prefixLen == 0 {
				return
			}
		}
	}
}

// Match reports whether any reading of pattern matches path.
func Match(pattern, path string) bool {
	for reading := range Readings(pattern) {
		if matches, _ := filepath.Match(reading, path); matches { // A malformed reading matches nothing.
			return true
		}
	}
	return false
}

// Find tries the readings of pattern, most literal first, and returns the sorted paths of the first reading that has a
// match.
func Find(pattern string) []string {
	for reading := range Readings(pattern) {
		if paths, _ := filepath.Glob(reading); len(paths) > 0 { // A malformed reading matches nothing.
			return paths
		}
	}
	return nil
}

// In returns the sorted paths that match pattern below directory, which is always literal.
func In(directory, pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(Quote(directory), pattern)) // A malformed pattern matches nothing.
	return paths
}
