package tabular

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"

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

// ToUTF8 strips the byte order mark that spreadsheets write, and converts UTF-16, with or without that mark, to UTF-8.
func ToUTF8(content *bufio.Reader) io.Reader {
	const bom = "\ufeff"
	head, _ := content.Peek(4) // The next read returns the error again.
	endian, isWide := unicode.LittleEndian, false
	switch {
	case bytes.HasPrefix(head, []byte(bom)):
		_, _ = content.Discard(len(bom)) // The bytes are buffered, so this cannot fail.
	case bytes.HasPrefix(head, []byte{0xff, 0xfe}):
		isWide = true
	case bytes.HasPrefix(head, []byte{0xfe, 0xff}):
		endian, isWide = unicode.BigEndian, true
	case len(head) == 4 && !slices.Contains(head, 0): // the common case: not UTF-16
	case len(head) == 4 && head[0] != 0 && head[1] == 0 && head[2] != 0 && head[3] == 0:
		isWide = true
	case len(head) == 4 && head[0] == 0 && head[1] != 0 && head[2] == 0 && head[3] != 0:
		endian, isWide = unicode.BigEndian, true
	}
	if isWide {
		return unicode.UTF16(endian, unicode.UseBOM).NewDecoder().Reader(content)
	}
	return content
}
