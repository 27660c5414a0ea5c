package launch

import (
	"bytes"
	"fmt"
	"io"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// maxLine is how much is held back for the end of a line.
const maxLine = 64 << 10

// Lines passes on whole lines, so that those of several tasks do not run into each other. Each begins with a label.
type Lines struct {
	to    io.Writer
	label string
	held  []byte
}

// NewLines returns what writes whole lines to a writer.
func NewLines(to io.Writer, label string) *Lines { return &Lines{to: to, label: label} }

// Label returns that of a task, as wide as that of the last one in its step.
func Label(rank uint32, step *weirv1.StepGrant) string {
	tasks := 0
	for _, node := range step.GetNodes() {
		tasks += len(node.GetRanks())
	}
	return fmt.Sprintf("%*d: ", len(strconv.Itoa(max(tasks-1, 0))), rank)
}

func (l *Lines) Write(p []byte) (int, error) {
	l.held = append(l.held, p...)
	end := bytes.LastIndexByte(l.held, '\n') + 1
	if len(l.held)-end >= maxLine {
		end = len(l.held)
	}
	return len(p), l.pass(end)
}

// Flush passes on a last line that has no end.
func (l *Lines) Flush() { _ = l.pass(len(l.held)) } // Whoever does not read the last line has heard of that before.

func (l *Lines) pass(end int) error {
	if end == 0 {
		return nil
	}
	text := l.held[:end]
	if l.label != "" {
		text = nil
		for line := range bytes.Lines(l.held[:end]) {
			text = append(append(append(text, l.label...), bytes.TrimSuffix(line, []byte("\n"))...), '\n')
		}
	}
	_, err := l.to.Write(text)
	l.held = append(l.held[:0], l.held[end:]...)
	return err
}
