package devcluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLastLine(t *testing.T) {
	log := filepath.Join(t.TempDir(), "c1.log")
	if got := lastLine(log); got != "" {
		t.Errorf("missing log: got %q, want an empty string", got)
	}
	for content, want := range map[string]string{
		"": "", "one": "one", "first\nweir: why\n": "weir: why", strings.Repeat("long\n", 10_000) + "weir: why\n": "weir: why",
	} {
		if err := os.WriteFile(log, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := lastLine(log); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
