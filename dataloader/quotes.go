package dataloader

import (
	"encoding/csv"
	"errors"
	"io"
	"strings"
)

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
	text, begin := string(r.unquoted), 0
	for _, end := range r.ends {
		r.fields = append(r.fields, text[begin:end])
		begin = end
	}
	return r.fields, nil
}

// parseError returns an error at an offset in the unparsed part of the line.
func (r *scanner) parseError(s *cursor, place int, err error) error {
	return &csv.ParseError{StartLine: r.firstLine, Line: r.line, Column: len(s.line) - len(s.rest) + place + 1, Err: err}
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
	whole, begin := s.rest, len(r.unquoted) // whole is the field's raw text while it is on a single line.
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
			s.line, s.rest, s.end, whole = line, line, s.end+size, ""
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
		case r.lenient && whole != "":
			r.unquoted = r.unquoted[:begin]
			return r.fieldWithStrayQuotes(s, whole, len(whole)-len(after)), nil
		default:
			return false, r.parseError(s, i, csv.ErrQuote)
		}
	}
}

// fieldWithStrayQuotes parses a field that starts with a quote and contains another that is neither doubled nor final,
// as in "27" monitor" or "Big Boy" burger. The field ends at the first separator after that quote, or at the end of the
// line. Its quotes are literal, except for a pair that encloses the whole field.
func (r *scanner) fieldWithStrayQuotes(s *cursor, whole string, within int) (last bool) {
	end := strings.IndexByte(whole[within:], r.separator)
	if last = end < 0; last {
		end = len(whole)
	} else {
		end += within
		s.rest = whole[end+1:]
	}
	text := whole[:end]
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
