package model

import (
	"iter"
	"strings"
	"unicode"
)

// words is the function that splits a text into a list of words.
const words = "words"

// elements returns the untrimmed elements of a list. Words are lowercased runs of letters and digits, so "Free!" and
// "free" are equal.
func (t *Term) elements(field string) iter.Seq[string] {
	if t.Words {
		return strings.FieldsFuncSeq(strings.ToLower(DecodeText(field)), isBetweenWords)
	}
	return strings.SplitSeq(field, t.Separator)
}

// isBetweenWords reports whether r separates words. Combining accents belong to the word.
func isBetweenWords(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r)
}
