package plugin

import (
	"fmt"
	"io"
	"strings"
	"sync"
)

// tail is a writer that forwards a process's output and retains the last few kilobytes.
type tail struct {
	next io.Writer // may be nil

	mu   sync.Mutex // guards last
	last []byte
}

func (t *tail) Write(p []byte) (int, error) {
	const kept = 4 << 10
	t.mu.Lock()
	t.last = append(t.last, p...)
	t.last = t.last[max(0, len(t.last)-kept):]
	t.mu.Unlock()
	if t.next != nil {
		return t.next.Write(p)
	}
	return len(p), nil
}

// String returns the last line, which is where Python prints an exception. A missing module is reworded as advice.
func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := strings.Split(strings.TrimSpace(string(t.last)), "\n")
	last := lines[len(lines)-1]
	if missing, is := strings.CutPrefix(last, "ModuleNotFoundError: No module named "); is {
		return fmt.Sprintf("python3 on this machine lacks the package %s; install it, or set WEIR_PYTHON to an interpreter that has it", missing)
	}
	return last
}
