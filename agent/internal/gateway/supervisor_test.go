package gateway

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLogRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gateway.log")
	if err := rotateLog(path); err != nil {
		t.Errorf("without a log: %v", err)
	}
	writer, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	write := func(text string) {
		t.Helper()
		if _, err := writer.WriteString(text); err != nil {
			t.Fatal(err)
		}
		if err := rotateLog(path); err != nil {
			t.Fatal(err)
		}
	}
	write("begins\n" + strings.Repeat("x", maxLogBytes-8) + "\n")
	if got := lastLine(path); got != strings.Repeat("x", 4<<10-1) {
		t.Errorf("the last line of a full log has %d bytes", len(got))
	}
	write("too much\n")
	write("goes on\n") // through the descriptor that was open during the rotation
	if content, err := os.ReadFile(path); err != nil || string(content) != "goes on\n" {
		t.Errorf("%d bytes, %v", len(content), err)
	}
	if got := lastLine(path + ".1"); got != "too much" {
		t.Errorf("the old log ends with %q", got)
	}
	if lastLine(path) != "goes on" || lastLine(path+".none") != "" {
		t.Error("lastLine returned the wrong line")
	}
}
