package dataloader

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// BufferBytes is the initial size of a read buffer. A buffer may grow if a record needs more.
const BufferBytes = 64 << 10

var (
	errLongRecord = fmt.Errorf("the record is longer than %d MiB; check for an unclosed quote", maxRecordBytes>>20)
	errLongLine   = fmt.Errorf("the line is longer than %d MiB", maxRecordBytes>>20)
)

// scanner splits CSV text into records and fields (RFC 4180). It returns the same records and errors as encoding/csv,
// on the same lines, but is several times faster: it converts a large chunk to a string once, returns substrings of it,
// and parses quotes only in records that contain any.
type scanner struct {
	in        io.Reader
	separator byte
	lenient   bool  // Stray quotes are accepted; see fieldWithStrayQuotes.
	err       error // the error that ended in
	buffer    []byte

	text  string // the current chunk
	valid bool   // The whole chunk is valid UTF-8.
	at    int    // offset of the next record
	quote int    // offset of the next quote, or len(text)

	line      int // number of lines consumed
	firstLine int // line on which the last record starts
	fields    []string
	widest    int // most fields in a record after the first, among those that peek examined
	// State for records that contain quotes.
	secondLine int   // offset of the record's second line
	lines      []int // starting line of each field; empty if the record has no quotes
	unquoted   []byte
	ends       []int // end offsets of the fields in unquoted
}

// errMore reports that the chunk ends in the middle of a record.
var errMore = errors.New("more text is needed")

// read returns the fields of the next non-empty line. The slice is valid until the next call; its strings remain valid.
// After the last record, the error is io.EOF. After a *csv.ParseError or errLongRecord, reading can continue with the
// next line. Read errors and errLongLine are fatal.
func (r *scanner) read() ([]string, error) {
	for {
		line := r.line
		fields, err := r.parseRecord()
		if err == nil {
			return fields, nil
		}
		r.line = line
		if err == errMore {
			if err = r.fill(); err == nil {
				continue
			}
		}
		if !r.skipLine() && err == errLongRecord {
			err = errLongLine
		}
		return nil, err
	}
}

// lineOf returns the line on which a field of the last record starts.
func (r *scanner) lineOf(field int) int {
	if field < len(r.lines) {
		return r.lines[field]
	}
	return r.firstLine
}

// skipLine skips the first line of a malformed record, because the next line may start a valid one. It reports whether
// the whole line was in the chunk.
func (r *scanner) skipLine() bool {
	for {
		line, size, err := r.nextLine(r.text[r.at:])
		r.at += size
		if r.firstLine = r.line; err != nil || line != "" {
			return err == nil
		}
	}
}

// fill reads the next chunk, which starts with the unconsumed part of the current one.
func (r *scanner) fill() error {
	rest := len(r.text) - r.at
	if r.err != nil {
		return r.err // The read failed in the middle of a record.
	}
	if rest == len(r.buffer) {
		if rest >= maxRecordBytes {
			return errLongRecord
		}
		r.buffer = make([]byte, max(2*rest, BufferBytes))
	}
	n := copy(r.buffer, r.text[r.at:])
	for n < len(r.buffer) && r.err == nil { // io.ReadFull would make a short last chunk indistinguishable from a truncated archive.
		var read int
		read, r.err = r.in.Read(r.buffer[n:])
		n += read
	}
	r.text, r.at = string(r.buffer[:n]), 0
	r.valid = utf8.ValidString(r.text)
	r.findQuote(0)
	return nil
}

func (r *scanner) findQuote(from int) {
	r.quote = len(r.text)
	if i := strings.IndexByte(r.text[from:], '"'); i >= 0 {
		r.quote = from + i
	}
}

// nextLine returns the first line of text without its terminator. size includes the terminator.
func (r *scanner) nextLine(text string) (line string, size int, err error) {
	end := strings.IndexByte(text, '\n')
	switch {
	case end >= 0:
		line, size = text[:end], end+1
	case r.err == nil || !errors.Is(r.err, io.EOF):
		return "", 0, errMore
	case text == "":
		return "", 0, io.EOF
	default:
		line, size = text, len(text)
	}
	r.line++
	return strings.TrimSuffix(line, "\r"), size, nil
}

// parseRecord parses the next record of the chunk. It returns errMore if the record is incomplete.
func (r *scanner) parseRecord() ([]string, error) {
	at := r.at
	line, size, err := r.nextLine(r.text[at:])
	for err == nil && line == "" {
		at += size
		line, size, err = r.nextLine(r.text[at:])
	}
	if err != nil {
		return nil, err
	}
	r.firstLine, r.lines, r.fields = r.line, r.lines[:0], r.fields[:0]
	if r.quote < at {
		r.findQuote(at)
	}
	if r.quote < at+size {
		r.secondLine = at + size
		return r.parseQuoted(cursor{line: line, rest: line, end: at + size})
	}
	r.at = at + size
	separator := r.separator
	for {
		end := strings.IndexByte(line, separator)
		if end < 0 {
			r.fields = append(r.fields, line)
			return r.fields, nil
		}
		r.fields = append(r.fields, line[:end])
		line = line[end+1:]
	}
}
