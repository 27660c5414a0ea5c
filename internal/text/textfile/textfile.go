// Package textfile turns the bytes of a text file into UTF-8. A byte order mark selects UTF-8 or UTF-16, and is removed. Text
// without one is left as it is.
package textfile

import (
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Mark is the byte order mark in UTF-8.
const Mark = "\ufeff"

// NewReader returns the text of r. It reads r in small pieces, so a file should be buffered.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// Decode returns the text of a whole file.
func Decode(content string) string {
	text, _, _ := transform.String(unicode.BOMOverride(transform.Nop), content) // Invalid UTF-16 is replaced, so this cannot fail.
	return text
}

// TrimMark removes the mark without copying, from text that must be UTF-8.
func TrimMark[T string | []byte](text T) T {
	if len(text) >= len(Mark) && string(text[:len(Mark)]) == Mark {
		return text[len(Mark):]
	}
	return text
}
