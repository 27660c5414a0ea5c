package canonical

import (
	"iter"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/unicode/rangetable"
)

// assigned has the characters of Unicode 15.0. Go's tables grow with its releases, but the features of a stored model must not
// change. So every later character counts as unassigned.
var assigned = rangetable.Assigned("15.0.0")

func isUnassigned(r rune) bool { return !unicode.Is(assigned, r) }

// Words returns the runs of letters and digits in a text, in lowercase. Combining accents belong to their word.
func Words(text string) iter.Seq[string] {
	if !IsASCII(text) {
		text = strings.Map(func(r rune) rune {
			if isUnassigned(r) {
				return ' '
			}
			return r
		}, DecodeText(text))
	}
	return strings.FieldsFuncSeq(strings.ToLower(text), func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r)
	})
}

// Normalize returns a text in a normal form. An unassigned character stays as it is, and combines with no other.
func Normalize(form norm.Form, text string) string {
	var done strings.Builder
	start := 0
	for i, r := range text {
		if isUnassigned(r) {
			done.WriteString(form.String(text[start:i]))
			done.WriteRune(r)
			start = i + len(string(r))
		}
	}
	return done.String() + form.String(text[start:])
}

func isCurrency(r rune) bool { return unicode.Is(unicode.Sc, r) && !isUnassigned(r) }
