package tabular

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/model"
)

// LineReader reads text with one record per line. It implements RowSource.
type LineReader struct {
	Name       string // file name, for messages
	in         *bufio.Reader
	LineNumber int    // 1-based number of the current line
	Line       string // the current line, trimmed and not empty
	overflow   []byte // buffer for a line that does not fit in the buffer of in
}

// NewLineReader returns a reader that is positioned before the first line.
func NewLineReader(name string, content io.Reader) LineReader {
	return LineReader{Name: name, in: bufio.NewReaderSize(content, BufferBytes)}
}

// Position returns the file name and the current line number.
func (l *LineReader) Position() string { return fmt.Sprintf("%s:%d", l.Name, l.LineNumber) }

// Next advances to the next non-empty line.
func (l *LineReader) Next() error {
	for {
		line, err := l.read()
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return io.EOF
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("%s, after line %d: %w", l.Name, l.LineNumber, err)
		}
		l.LineNumber++
		l.Line = strings.TrimSpace(string(line))
		if l.Line != "" {
			return nil
		}
	}
}

// read returns a line with its terminator, valid until the next call. It returns the last line together with io.EOF.
func (l *LineReader) read() ([]byte, error) {
	line, err := l.in.ReadSlice('\n')
	if !errors.Is(err, bufio.ErrBufferFull) {
		return line, err
	}
	l.overflow = l.overflow[:0]
	for errors.Is(err, bufio.ErrBufferFull) {
		l.overflow = append(l.overflow, line...)
		if len(l.overflow) > MaxRecordBytes {
			return nil, fmt.Errorf("the line is longer than %d MiB; each line must contain one record", MaxRecordBytes>>20)
		}
		line, err = l.in.ReadSlice('\n')
	}
	l.overflow = append(l.overflow, line...)
	return l.overflow, err
}

// BufferBytes is the initial size of a read buffer. A buffer may grow if a record needs more.
const BufferBytes = 64 << 10

// CutCompression splits a trailing .gz or .zst from a file name.
func CutCompression(name string) (base, compression string) {
	for _, extension := range []string{".gz", ".zst"} {
		if base, found := strings.CutSuffix(name, extension); found {
			return base, extension
		}
	}
	return name, ""
}

// ArrayFile streams a file whose header declares a number of fixed-size records, as in the NPY and IDX formats.
type ArrayFile struct {
	Name    string
	Content *bufio.Reader
	Records int
}

// ReadError wraps an error from reading the named part of the file. It reports an early EOF as truncation.
func (a *ArrayFile) ReadError(err error, part string) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%s is truncated in %s; copy or download the file again", a.Name, part)
	}
	return fmt.Errorf("%s, in %s: %w", a.Name, part, err)
}

// ReadInto fills dst with the next record, whose index is record. After the last record it returns io.EOF, or an error
// if the file has trailing data.
func (a *ArrayFile) ReadInto(dst []byte, record int) error {
	if record < a.Records {
		if _, err := io.ReadFull(a.Content, dst); err != nil {
			return a.ReadError(err, fmt.Sprintf("record %d of %d", record, a.Records))
		}
		return nil
	}
	switch _, err := a.Content.ReadByte(); {
	case err == nil:
		return fmt.Errorf("%s has extra data after the %d records that its header declares", a.Name, a.Records)
	case !errors.Is(err, io.EOF):
		return a.ReadError(err, "its end")
	}
	return io.EOF
}

// Transcoder converts fields that are not valid UTF-8 with model.DecodeText; spreadsheets on Windows write such files.
// Each field is converted independently, so the result does not depend on what was read before, and files that mix
// encodings work too.
type Transcoder struct {
	FirstLine int // line of the first converted field, or 0
}

// Convert converts, in place, the fields of a record that starts on the given line.
func (t *Transcoder) Convert(fields []string, line int) {
	for i, field := range fields {
		if utf8.ValidString(field) {
			continue
		}
		fields[i] = model.DecodeText(field)
		if t.FirstLine == 0 {
			t.FirstLine = line
		}
	}
}
