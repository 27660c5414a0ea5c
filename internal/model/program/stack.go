package program

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// stackBytes is the size of the region at the end of the memory where Python dumps its stack on a crash or on SIGUSR1.
const stackBytes = 1 << 16

// stack lists the frames in the user's code, innermost last.
type stack []stackFrame

type stackFrame struct{ file, line, function string }

// stack returns the program's latest stack dump. It is empty for programs not written in Python.
func (p *Program) stack() stack {
	text, _, _ := bytes.Cut(p.memory.Bytes()[memoryBytes-stackBytes:], []byte{0})
	dir, err := filepath.Abs(p.cfg.Folder)
	if err != nil {
		return nil
	}
	return parseStack(string(text), dir)
}

// framePattern matches a frame in the output of Python's faulthandler.
var framePattern = regexp.MustCompile(`(?m)^  File "([^"]+)", line (\d+) in (.+)$`)

// parseStack returns those frames of the last stack dump in text whose files are under dir.
func parseStack(text, dir string) (calls stack) {
	text = text[max(strings.LastIndex(text, "(most recent call first):"), 0):]
	for _, found := range framePattern.FindAllStringSubmatch(text, -1) {
		if file, own := strings.CutPrefix(found[1], dir+"/"); own {
			calls = append(calls, stackFrame{file, found[2], found[3]})
		}
	}
	slices.Reverse(calls)
	return calls
}

// innermost returns the location of the innermost frame.
func (s stack) innermost() string {
	last := s[len(s)-1]
	return fmt.Sprintf("%s:%s, in %s", last.file, last.line, last.function)
}

// String formats the stack as a Python traceback.
func (s stack) String() string {
	lines := []string{"Traceback (most recent call last):"}
	for _, c := range s {
		lines = append(lines, fmt.Sprintf("  File %q, line %s, in %s", c.file, c.line, c.function))
	}
	return strings.Join(lines, "\n")
}
