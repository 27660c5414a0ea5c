package workflow

import (
	"strings"
	"testing"
)

// TestWindowsFiles compiles files with a byte order mark and CRLF line endings.
func TestWindowsFiles(t *testing.T) {
	const source = "# A comment.\napiVersion: weir/v1\nkind: Workflow\nname: hello\nsteps:\n  a: {operator: command, with: {command: [echo, hi]}}\n"
	for _, written := range []string{"\ufeff" + source, strings.ReplaceAll(source, "\n", "\r\n"), "\ufeff" + strings.ReplaceAll(source, "\n", "\r\n")} {
		if _, err := Compile("hello.yaml", written, Options{}); err != nil {
			t.Errorf("%q: %v", written, err)
		}
	}
	if _, err := Compile("", "\ufeffapiVersion: weir/v2", Options{}); err == nil || !strings.Contains(err.Error(), ":1:13: ") {
		t.Errorf("the byte order mark shifts the position of a problem: %v", err)
	}
}

// FuzzExplainSyntax checks that the explanation for any source has a position within the file.
func FuzzExplainSyntax(f *testing.F) {
	f.Add("a: [b, ${c}\n", 1, 3)
	f.Add("a: \"b\n  c: d", 2, 9)
	f.Add("\t\n a:\n  b: 1\n c", 3, 1)
	f.Fuzz(func(t *testing.T, source string, line, column int) {
		lines := strings.Split(source, "\n")
		at, message := explainSyntax(lines, span{max(line, 1), max(column, 1), 1}, "value is not allowed in this context")
		if message == "" || at.line < 1 || at.column < 1 || at.width < 1 || at.line > max(len(lines), line) {
			t.Errorf("%q: %v %q", source, at, message)
		}
	})
}
