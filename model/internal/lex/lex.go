// Package lex splits the definitions of categories into terms and arguments.
package lex

import "strconv"

// Split splits text at the separators outside parentheses and quotes. A quote is recognized only after a comma, so
// that column names may contain quotes.
func Split(text string, separator byte) []string {
	var parts []string
	depth, from, prev := 0, 0, byte(0)
	for i := 0; i < len(text); i++ {
		if prev == ',' {
			if quoted, err := strconv.QuotedPrefix(text[i:]); err == nil {
				i += len(quoted) - 1
			}
		}
		switch c := text[i]; {
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == separator && depth <= 0:
			parts = append(parts, text[from:i])
			from = i + 1
		}
		if text[i] != ' ' {
			prev = text[i]
		}
	}
	return append(parts, text[from:])
}
