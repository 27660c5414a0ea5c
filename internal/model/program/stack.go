package program

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// stackBytes at the end of the memory are for stacks that Python writes when it crashes, or when it is asked where it stands.
const stackBytes = 1 << 16

// stack has the calls in the user's code, the innermost one last.
type stack []call

type call struct{ file, line, function string }

// stack returns the last one that the program has written. One that speaks another language has none.
func (p *Program) stack() stack {
	text, _, _ := bytes.Cut(p.memory.Bytes()[memoryBytes-stackBytes:], []byte{0})
	folder, err := filepath.Abs(p.cfg.Folder)
	if err != nil {
		return nil
	}
	return readStack(string(text), folder)
}

// frame is a line of a stack as Python's faulthandler writes it.
var frame = regexp.MustCompile(`(?m)^  File "([^"]+)", line (\d+) in (.+)$`)

// readStack returns the calls of the last stack in a text that are in files of a folder.
func readStack(text, folder string) (calls stack) {
	text = text[max(strings.LastIndex(text, "(most recent call first):"), 0):]
	for _, found := range frame.FindAllStringSubmatch(text, -1) {
		if file, own := strings.CutPrefix(found[1], folder+"/"); own {
			calls = append(calls, call{file, found[2], found[3]})
		}
	}
	slices.Reverse(calls)
	return calls
}

// innermost says where the last call is.
func (s stack) innermost() string {
	last := s[len(s)-1]
	return fmt.Sprintf("%s:%s, in %s", last.file, last.line, last.function)
}

// String writes a stack as Python does.
func (s stack) String() string {
	lines := []string{"Traceback (most recent call last):"}
	for _, c := range s {
		lines = append(lines, fmt.Sprintf("  File %q, line %s, in %s", c.file, c.line, c.function))
	}
	return strings.Join(lines, "\n")
}
