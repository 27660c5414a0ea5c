// Package edit derives variants of a test's input. Unlike package strings, it does not silently return the original
// after the input has changed, which would leave the test checking something other than it claims.
package edit

import (
	"fmt"
	"strings"
)

// First returns text with the first occurrence of old replaced. It panics if there is none.
func First[T ~string | ~[]byte](text T, old, replacement string) T {
	mustContain(string(text), old)
	return T(strings.Replace(string(text), old, replacement, 1))
}

// All applies pairs of an old text and its replacement, like a strings.Replacer. It panics if an old text does not occur.
func All(text string, pairs ...string) string {
	for i := 0; i < len(pairs); i += 2 {
		mustContain(text, pairs[i])
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

func mustContain(text, old string) {
	if !strings.Contains(text, old) {
		panic(fmt.Sprintf("edit: %q does not occur in %.2000q", old, text))
	}
}
