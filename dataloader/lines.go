package dataloader

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
)

// LineReader reads text with one record per line. It implements RowSource.
type lineReader struct {
	name       string // file name, for messages
	in         *bufio.Reader
	lineNumber int    // 1-based number of the current line
	line       string // the current line, trimmed and not empty
	long       []byte // buffer for a line that does not fit in the buffer of in
}

// NewLineReader returns a reader that is positioned before the first line.
func newLineReader(name string, content io.Reader) lineReader {
	return lineReader{name: name, in: bufio.NewReaderSize(content, BufferBytes)}
}

// Position returns the file name and the current line number.
func (l *lineReader) Position() string { return fmt.Sprintf("%s:%d", l.name, l.lineNumber) }

// Next advances to the next non-empty line.
func (l *lineReader) Next() error {
	for {
		line, err := l.read()
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return io.EOF
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("%s, after line %d: %w", l.name, l.lineNumber, err)
		}
		l.lineNumber++
		if l.line = strings.TrimSpace(string(line)); l.line != "" {
			return nil
		}
	}
}

// read returns a line with its terminator, valid until the next call. It returns the last line together with io.EOF.
func (l *lineReader) read() ([]byte, error) {
	line, err := l.in.ReadSlice('\n')
	if !errors.Is(err, bufio.ErrBufferFull) {
		return line, err
	}
	l.long = l.long[:0]
	for errors.Is(err, bufio.ErrBufferFull) {
		if l.long = append(l.long, line...); len(l.long) > maxRecordBytes {
			return nil, fmt.Errorf("the line is longer than %d MiB; each line must contain one record", maxRecordBytes>>20)
		}
		line, err = l.in.ReadSlice('\n')
	}
	l.long = append(l.long, line...)
	return l.long, err
}
