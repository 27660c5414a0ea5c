package requestid

import (
	"strings"
	"testing"
)

func TestOrNew(t *testing.T) {
	for _, id := range []string{"a", "Z09", "Root=1-67891233-abcdef", "f058ebd6-02f7-4d3f-942e-904344e8cde5", strings.Repeat("x", maxBytes)} {
		if got := OrNew(id); got != id {
			t.Errorf("%q was replaced by %q", id, got)
		}
	}
	seen := make(map[string]bool)
	for _, id := range []string{"", "a b", "a\r\nb", `a"`, "[", "`", "{", "é", "\x10", strings.Repeat("x", maxBytes+1)} {
		got := OrNew(id)
		if len(got) != 32 || !isValid(got) || seen[got] {
			t.Errorf("%q: got %q, want a new id", id, got)
		}
		seen[got] = true
	}
}
