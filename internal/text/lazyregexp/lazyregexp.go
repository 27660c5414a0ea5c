// Package lazyregexp compiles regular expressions on first use. Every process runs the initializers of all packages, and
// a pattern with many alternatives or a counted repetition allocates tens of kilobytes.
package lazyregexp

import (
	"regexp"
	"sync"
)

// New returns a function that compiles pattern once. The function panics if the pattern is invalid.
func New(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
