package csv

import (
	"encoding/binary"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

const (
	spaces      = " "
	quoteAdvice = "if the file does not use quoting, set read: {quote: none}"
)

var (
	errLongRecord = fmt.Errorf("the record is longer than %d MiB; check for an unclosed quote; %s", tabular.MaxRecordBytes>>20, quoteAdvice)
	errLongLine   = fmt.Errorf("the line is longer than %d MiB", tabular.MaxRecordBytes>>20)
)

// scanner splits CSV text into records and fields (RFC 4180). It returns the same records and errors as encoding/csv,
// on the same lines, but is several times faster: it converts a large chunk to a string once, returns substrings of it,
// and parses quotes only in records that contain any.
type scanner struct {
	in        io.Reader
	separator string // If it is spaces, the fields are separated by any number of them.
	noQuotes  bool   // A quote is an ordinary character.
	lenient   bool   // Stray quotes are accepted; see fieldWithStrayQuotes.
	isSheet   bool   // The text comes from a spreadsheet, so lines are numbered like its rows.
	err       error  // the error that ended the input
	buffer    []byte

	text        string // the current chunk
	isValidUTF8 bool   // The whole chunk is valid UTF-8.
	pos         int    // offset of the next record
	nextQuote   int    // offset of the next quote, or len(text)

	line      int // number of lines consumed
	firstLine int // line on which the last record starts
	fields    []string
	maxFields int // most fields in a record after the first, among those that peek examined
	minFields int // fewest fields in a non-blank record that peek examined
	// State for records that contain quotes.
	secondLine int   // offset of the record's second line
	lines      []int // starting line of each field; empty if the record has no quotes
	unquoted   []byte
	fieldEnds  []int // end offsets of the fields in unquoted
}

// errNeedMore reports that the chunk ends in the middle of a record.
var errNeedMore = errors.New("more text is needed")

// read returns the fields of the next non-empty line. The slice is valid until the next call; its strings remain valid.
// After the last record, the error is io.EOF. After a *csv.ParseError or errLongRecord, reading can continue with the
// next line. Read errors and errLongLine are fatal.
func (s *scanner) read() ([]string, error) {
	for {
		line := s.line
		fields, err := s.parseRecord()
		if err == nil {
			return fields, nil
		}
		s.line = line
		if err == errNeedMore {
			if err = s.fill(); err == nil {
				continue
			}
		}
		if !s.skipLine() && err == errLongRecord {
			err = errLongLine
		}
		return nil, err
	}
}

// lineOf returns the line on which a field of the last record starts.
func (s *scanner) lineOf(field int) int {
	if field < len(s.lines) {
		return s.lines[field]
	}
	return s.firstLine
}

// skipLine skips the first line of a malformed record, because the next line may start a valid one. It reports whether
// the whole line was in the chunk.
func (s *scanner) skipLine() bool {
	for {
		line, size, err := s.nextLine(s.text[s.pos:])
		s.pos += size
		s.firstLine = s.line
		if err != nil || line != "" {
			return err == nil
		}
	}
}

// fill reads the next chunk, which starts with the unconsumed part of the current one.
func (s *scanner) fill() error {
	rest := len(s.text) - s.pos
	if s.err != nil {
		return s.err // The read failed in the middle of a record.
	}
	if rest == len(s.buffer) {
		if rest >= tabular.MaxRecordBytes {
			return errLongRecord
		}
		s.buffer = make([]byte, max(2*rest, tabular.BufferBytes))
	}
	n := copy(s.buffer, s.text[s.pos:])
	for n < len(s.buffer) && s.err == nil { // io.ReadFull would make a short last chunk indistinguishable from a truncated archive.
		var read int
		read, s.err = s.in.Read(s.buffer[n:])
		n += read
	}
	s.text, s.pos = string(s.buffer[:n]), 0
	s.isValidUTF8 = utf8.ValidString(s.text)
	s.findQuote(0)
	return nil
}

func (s *scanner) findQuote(from int) {
	s.nextQuote = len(s.text)
	if s.noQuotes {
		return
	}
	if i := strings.IndexByte(s.text[from:], '"'); i >= 0 {
		s.nextQuote = from + i
	}
}

// nextLine returns the first line of text without its terminator. size includes the terminator.
func (s *scanner) nextLine(text string) (line string, size int, err error) {
	end := strings.IndexByte(text, '\n')
	switch {
	case end >= 0:
		line, size = text[:end], end+1
	case s.err == nil || !errors.Is(s.err, io.EOF):
		return "", 0, errNeedMore
	case text == "":
		return "", 0, io.EOF
	default:
		line, size = text, len(text)
	}
	s.line++
	return strings.TrimSuffix(line, "\r"), size, nil
}

// parseRecord parses the next record of the chunk. It returns errNeedMore if the record is incomplete.
func (s *scanner) parseRecord() ([]string, error) {
	pos := s.pos
	line, size, err := s.nextLine(s.text[pos:])
	for err == nil && line == "" {
		pos += size
		line, size, err = s.nextLine(s.text[pos:])
	}
	if err != nil {
		return nil, err
	}
	s.firstLine, s.lines, s.fields = s.line, s.lines[:0], s.fields[:0]
	if s.separator == spaces {
		line = strings.Trim(line, spaces)
	}
	if s.nextQuote < pos {
		s.findQuote(pos)
	}
	if s.nextQuote < pos+size {
		s.secondLine = pos + size
		return s.parseQuoted(cursor{line: line, rest: line, end: pos + size})
	}
	s.pos = pos + size
	if len(s.separator) == 1 && s.separator != spaces {
		s.fields = appendFields(s.fields, line, s.separator[0])
		return s.fields, nil
	}
	for more := true; more; {
		var field string
		field, line, more = s.cutField(line)
		s.fields = append(s.fields, field)
	}
	return s.fields, nil
}

// cutField is strings.Cut at the separator.
func (s *scanner) cutField(text string) (field, rest string, more bool) {
	field, rest, more = strings.Cut(text, s.separator)
	if s.separator == spaces {
		rest = strings.TrimLeft(rest, spaces)
	}
	return field, rest, more
}

// appendFields appends the fields of a line without quotes. Most fields are too short for strings.IndexByte, so it finds all
// separators in eight bytes at a time, and collects those of 64 bytes in a mask, whose loop has fewer mispredicted branches.
func appendFields(fields []string, line string, separator byte) []string {
	const ones, lowBits = 0x0101010101010101, 0x7f7f7f7f7f7f7f7f
	const gatherHighBits = 0x0002040810204081 // The product has the high bit of each byte in its highest byte.
	start, i := 0, 0
	for i+8 <= len(line) {
		first, mask := i, uint64(0)
		for last := min(i+64, len(line)) - 8; i <= last; i += 8 {
			x := binary.LittleEndian.Uint64([]byte(line[i:i+8])) ^ ones*uint64(separator)
			zeros := ^((x&lowBits + lowBits) | x | lowBits)
			mask |= zeros * gatherHighBits >> 56 << ((i - first) & 63)
		}
		for ; mask != 0; mask &= mask - 1 {
			end := first + bits.TrailingZeros64(mask)
			fields, start = append(fields, line[start:end]), end+1
		}
	}
	for ; i < len(line); i++ {
		if line[i] == separator {
			fields, start = append(fields, line[start:i]), i+1
		}
	}
	return append(fields, line[start:])
}

// cursor is the parse position within a record that contains quotes.
type cursor struct {
	line, rest string // the current line, and its unparsed part
	end        int    // offset of the next line in the chunk
}

// parseQuoted parses a record that contains quotes. A quoted field may contain separators, line breaks and doubled
// quotes.
func (s *scanner) parseQuoted(c cursor) ([]string, error) {
	s.unquoted, s.fieldEnds = s.unquoted[:0], s.fieldEnds[:0]
	for last := false; !last; {
		s.lines = append(s.lines, s.line)
		if text := strings.TrimLeft(c.rest, " "); s.lenient && strings.HasPrefix(text, `"`) {
			c.rest = text
		}
		read := s.plainField
		if strings.HasPrefix(c.rest, `"`) {
			read = s.quotedField
		}
		var err error
		if last, err = read(&c); err != nil {
			return nil, err
		}
		s.fieldEnds = append(s.fieldEnds, len(s.unquoted))
	}
	s.pos = c.end
	text, start := string(s.unquoted), 0
	for _, end := range s.fieldEnds {
		s.fields = append(s.fields, text[start:end])
		start = end
	}
	return s.fields, nil
}

// parseError returns an error at an offset in the unparsed part of the line.
func (s *scanner) parseError(c *cursor, offset int, err error) error {
	return &csv.ParseError{StartLine: s.firstLine, Line: s.line, Column: len(c.line) - len(c.rest) + offset + 1, Err: err}
}

func (s *scanner) plainField(c *cursor) (last bool, err error) {
	field, rest, more := s.cutField(c.rest)
	if i := strings.IndexByte(field, '"'); i >= 0 && !s.lenient {
		return false, s.parseError(c, i, csv.ErrBareQuote)
	}
	s.unquoted, c.rest = append(s.unquoted, field...), rest
	return !more, nil
}

func (s *scanner) quotedField(c *cursor) (last bool, err error) {
	raw, start := c.rest, len(s.unquoted) // raw is the field's original text while it is on a single line.
	c.rest = c.rest[1:]
	for {
		i := strings.IndexByte(c.rest, '"')
		if i < 0 { // The field continues on the next line.
			line, size, err := s.nextLine(s.text[c.end:])
			if errors.Is(err, io.EOF) {
				err = s.parseError(c, len(c.rest), csv.ErrQuote)
			}
			if err != nil {
				return false, err
			}
			if s.isSheet {
				s.line-- // A line break in a cell starts no row.
			}
			s.unquoted = append(append(s.unquoted, c.rest...), '\n')
			c.line, c.rest, c.end, raw = line, line, c.end+size, ""
			continue
		}
		s.unquoted = append(s.unquoted, c.rest[:i]...)
		after := c.rest[i+1:]
		if s.lenient && strings.HasPrefix(after, " ") {
			if text := strings.TrimLeft(after, " "); text == "" || strings.HasPrefix(text, s.separator) {
				after = text
			}
		}
		switch {
		case after == "":
			return true, nil
		case strings.HasPrefix(after, s.separator):
			_, c.rest, _ = s.cutField(after)
			return false, nil
		case after[0] == '"':
			s.unquoted, c.rest = append(s.unquoted, '"'), after[1:]
		case s.lenient && raw != "":
			s.unquoted = s.unquoted[:start]
			return s.fieldWithStrayQuotes(c, raw, len(raw)-len(after)), nil
		default:
			return false, s.parseError(c, i, csv.ErrQuote)
		}
	}
}

// fieldWithStrayQuotes parses a field that starts with a quote and contains another that is neither doubled nor final,
// as in "27" monitor" or "Big Boy" burger. The field ends at the first separator after that quote, or at the end of the
// line. Its quotes are literal, except for a pair that encloses the whole field.
func (s *scanner) fieldWithStrayQuotes(c *cursor, raw string, searchFrom int) (last bool) {
	tail, rest, more := s.cutField(raw[searchFrom:])
	c.rest = rest
	text := raw[:searchFrom+len(tail)]
	if inner, enclosed := strings.CutSuffix(strings.TrimRight(text, " "), `"`); enclosed {
		text = inner[1:]
	}
	s.unquoted = append(s.unquoted, text...)
	return !more
}

// rewind moves back to the second line of the last record, because an unclosed quote may have merged many records into
// one. It does nothing if the record had a single line.
func (s *scanner) rewind() {
	if s.line > s.firstLine {
		s.pos, s.line = s.secondLine, s.firstLine
	}
}
