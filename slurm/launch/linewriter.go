package launch

import (
	"bytes"
	"fmt"
	"io"
	"strconv"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// maxLine limits how many bytes are buffered while waiting for a newline.
const maxLine = 64 << 10

// LineWriter writes only whole lines, so that the output of several tasks does not interleave within a line. It
// prefixes each line with a label.
type LineWriter struct {
	to    io.Writer
	label string
	buf   []byte
}

// NewLineWriter returns a LineWriter that writes to the given writer. label may be empty.
func NewLineWriter(to io.Writer, label string) *LineWriter { return &LineWriter{to: to, label: label} }

// Label returns the line prefix for a task, padded to the width of the step's highest rank.
func Label(rank uint32, step *weirv1.StepGrant) string {
	tasks := 0
	for _, node := range step.GetNodes() {
		tasks += len(node.GetRanks())
	}
	return fmt.Sprintf("%*d: ", len(strconv.Itoa(max(tasks-1, 0))), rank)
}

func (l *LineWriter) Write(p []byte) (int, error) {
	l.buf = append(l.buf, p...)
	end := bytes.LastIndexByte(l.buf, '\n') + 1
	if len(l.buf)-end >= maxLine {
		end = len(l.buf)
	}
	return len(p), l.emit(end)
}

// Flush writes a final line that lacks a newline.
func (l *LineWriter) Flush() { _ = l.emit(len(l.buf)) } // Write has already reported a broken destination.

func (l *LineWriter) emit(end int) error {
	if end == 0 {
		return nil
	}
	text := l.buf[:end]
	if l.label != "" {
		text = nil
		for line := range bytes.Lines(l.buf[:end]) {
			text = append(append(append(text, l.label...), bytes.TrimSuffix(line, []byte("\n"))...), '\n')
		}
	}
	_, err := l.to.Write(text)
	l.buf = append(l.buf[:0], l.buf[end:]...)
	return err
}
