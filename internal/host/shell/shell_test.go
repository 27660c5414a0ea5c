package shell

import (
	"os/exec"
	"testing"
)

func TestShellReadsAQuotedWordBack(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("no shell:", err)
	}
	for _, word := range []string{"", "/srv/weir", "my dir", "it's", "s3://b?a=1&b=2", "$HOME", "~", "*", "[::1]:7070", "a\nb"} {
		got, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '<%s>' "+Quote(word)).Output()
		if err != nil || string(got) != "<"+word+">" {
			t.Errorf("%q: the shell read %q, %v", word, got, err)
		}
	}
}
