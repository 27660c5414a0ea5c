package syntax

import (
	"strings"
	"testing"
)

// FuzzExplainSyntax checks that the explanation for any source has a position within the file.
func FuzzExplainSyntax(f *testing.F) {
	f.Add("a: [b, ${c}\n", 1, 3)
	f.Add("a: \"b\n  c: d", 2, 9)
	f.Add("\t\n a:\n  b: 1\n c", 3, 1)
	f.Fuzz(func(t *testing.T, source string, line, column int) {
		lines := strings.Split(source, "\n")
		at, message := explainSyntax(lines, Span{max(line, 1), max(column, 1), 1}, "value is not allowed in this context")
		if message == "" || at.Line < 1 || at.Column < 1 || at.Width < 1 || at.Line > max(len(lines), line) {
			t.Errorf("%q: %v %q", source, at, message)
		}
	})
}
