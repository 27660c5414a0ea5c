package csv

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

var (
	errLongRecord = fmt.Errorf("the record is longer than %d MiB; check for an unclosed quote", tabular.MaxRecordBytes>>20)
	errLongLine   = fmt.Errorf("the line is longer than %d MiB", tabular.MaxRecordBytes>>20)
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
		if rest >= tabular.MaxRecordBytes {
			return errLongRecord
		}
		r.buffer = make([]byte, max(2*rest, tabular.BufferBytes))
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

// cursor is the parse position within a record that contains quotes.
type cursor struct {
	line, rest string // the current line, and its unparsed part
	end        int    // offset of the next line in the chunk
}

// parseQuoted parses a record that contains quotes. A quoted field may contain separators, line breaks and doubled
// quotes.
func (r *scanner) parseQuoted(s cursor) ([]string, error) {
	r.unquoted, r.ends = r.unquoted[:0], r.ends[:0]
	for last := false; !last; {
		r.lines = append(r.lines, r.line)
		if text := strings.TrimLeft(s.rest, " "); r.lenient && strings.HasPrefix(text, `"`) {
			s.rest = text
		}
		read := r.plainField
		if strings.HasPrefix(s.rest, `"`) {
			read = r.quotedField
		}
		var err error
		if last, err = read(&s); err != nil {
			return nil, err
		}
		r.ends = append(r.ends, len(r.unquoted))
	}
	r.at = s.end
	text, start := string(r.unquoted), 0
	for _, end := range r.ends {
		r.fields = append(r.fields, text[start:end])
		start = end
	}
	return r.fields, nil
}

// parseError returns an error at an offset in the unparsed part of the line.
func (r *scanner) parseError(s *cursor, offset int, err error) error {
	return &csv.ParseError{StartLine: r.firstLine, Line: r.line, Column: len(s.line) - len(s.rest) + offset + 1, Err: err}
}

func (r *scanner) plainField(s *cursor) (last bool, err error) {
	field, rest, more := s.rest, "", false
	if end := strings.IndexByte(s.rest, r.separator); end >= 0 {
		field, rest, more = s.rest[:end], s.rest[end+1:], true
	}
	if i := strings.IndexByte(field, '"'); i >= 0 && !r.lenient {
		return false, r.parseError(s, i, csv.ErrBareQuote)
	}
	r.unquoted, s.rest = append(r.unquoted, field...), rest
	return !more, nil
}

func (r *scanner) quotedField(s *cursor) (last bool, err error) {
	raw, start := s.rest, len(r.unquoted) // whole is the field's raw text while it is on a single line.
	s.rest = s.rest[1:]
	for {
		i := strings.IndexByte(s.rest, '"')
		if i < 0 { // The field continues on the next line.
			line, size, err := r.nextLine(r.text[s.end:])
			if errors.Is(err, io.EOF) {
				err = r.parseError(s, len(s.rest), csv.ErrQuote)
			}
			if err != nil {
				return false, err
			}
			r.unquoted = append(append(r.unquoted, s.rest...), '\n')
			s.line, s.rest, s.end, raw = line, line, s.end+size, ""
			continue
		}
		r.unquoted = append(r.unquoted, s.rest[:i]...)
		after := s.rest[i+1:]
		if r.lenient && strings.HasPrefix(after, " ") {
			if text := strings.TrimLeft(after, " "); text == "" || text[0] == r.separator {
				after = text
			}
		}
		switch {
		case after == "":
			return true, nil
		case after[0] == r.separator:
			s.rest = after[1:]
			return false, nil
		case after[0] == '"':
			r.unquoted, s.rest = append(r.unquoted, '"'), after[1:]
		case r.lenient && raw != "":
			r.unquoted = r.unquoted[:start]
			return r.fieldWithStrayQuotes(s, raw, len(raw)-len(after)), nil
		default:
			return false, r.parseError(s, i, csv.ErrQuote)
		}
	}
}

// fieldWithStrayQuotes parses a field that starts with a quote and contains another that is neither doubled nor final,
// as in "27" monitor" or "Big Boy" burger. The field ends at the first separator after that quote, or at the end of the
// line. Its quotes are literal, except for a pair that encloses the whole field.
func (r *scanner) fieldWithStrayQuotes(s *cursor, raw string, within int) (last bool) {
	end := strings.IndexByte(raw[within:], r.separator)
	if last = end < 0; last {
		end = len(raw)
	} else {
		end += within
		s.rest = raw[end+1:]
	}
	text := raw[:end]
	if bare, enclosed := strings.CutSuffix(strings.TrimRight(text, " "), `"`); enclosed {
		text = bare[1:]
	}
	r.unquoted = append(r.unquoted, text...)
	return last
}

// rewind moves back to the second line of the last record, because an unclosed quote may have merged many records into
// one. It does nothing if the record had a single line.
func (r *scanner) rewind() {
	if r.line > r.firstLine {
		r.at, r.line = r.secondLine, r.firstLine
	}
}
