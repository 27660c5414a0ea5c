package dataloader

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/internal/jsonarray"
	"github.com/weir-ml/weir/internal/edition"
)

// source decodes one JSON object per record.
type jsonSource struct {
	lineReader
	at     int // offset of the next byte to parse in the line
	column int // 1-based position of the syntax error in the line, or 0
	// lenient accepts NaN as a missing value, and Infinity as a string that is not a finite number. Many programs write
	// both. See edition.MissingMarkers.
	lenient bool
	array   *jsonarray.Scanner // if not nil, splits the records instead of LineReader
}

// ArrayStart matches the start of a JSON array of objects.
var arrayStart = regexp.MustCompile(`^\x{feff}?\s*\[\s*\{`)

// NewArrayReader returns a reader for a JSON array of objects, or for a sequence of objects that may span lines.
func newJSONArrayReader(name string, content io.Reader) *rowReader {
	return newNamedReader(name, &jsonSource{lineReader: lineReader{name: name}, array: jsonarray.New(content, maxRecordBytes)})
}

// NewReader returns a reader for JSON Lines. name is used in messages.
func newJSONReader(name string, content io.Reader) *rowReader {
	return newNamedReader(name, &jsonSource{lineReader: newLineReader(name, content)})
}

func (s *jsonSource) Position() string {
	if s.array != nil { // All records may be on one line.
		return fmt.Sprintf("%s, record %d", s.lineReader.Position(), s.array.Records())
	}
	if s.column > 0 {
		return fmt.Sprintf("%s:%d", s.lineReader.Position(), s.column)
	}
	return s.lineReader.Position()
}

func (s *jsonSource) Next() error {
	s.at, s.column = 0, 0
	if s.array == nil {
		return s.lineReader.Next()
	}
	var err error
	if s.line, s.lineNumber, err = s.array.Next(); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("%s: %w", s.lineReader.Position(), err)
	}
	return err
}

// errorf returns a syntax error and records its column for Position.
func (s *jsonSource) errorf(format string, args ...any) error {
	s.column = s.at + 1
	return fmt.Errorf(format, args...)
}

func (s *jsonSource) Decode(r *rowReader) error {
	s.lenient = r.edition.Has(edition.MissingMarkers)
	if !s.accept('{') {
		return s.errorf(`%s is not an object; JSON Lines needs one object per line, such as {"a": 1}`, excerpt(s.line))
	}
	for more := !s.accept('}'); more; {
		if !s.nextIs('"') {
			return s.errorf("expected a quoted field name")
		}
		name, err := s.parseString()
		if err != nil {
			return err
		}
		if !s.accept(':') {
			return s.errorf("expected a colon after field name %s", excerpt(name))
		}
		place, err := r.find(name)
		if err != nil {
			return err
		}
		value, err := s.parseValue()
		if err != nil {
			return err
		}
		if place < 0 && value.kind == List {
			err = r.fillVector(name, value.str)
		} else {
			err = r.fill(place, value)
		}
		if err != nil {
			return err
		}
		if more = s.accept(','); !more && !s.accept('}') {
			return s.errorf("expected a comma or } after the value of field %s", excerpt(name))
		}
	}
	if s.skipSpace(); s.at < len(s.line) {
		return s.errorf("unexpected text after the object")
	}
	return nil
}

func (s *jsonSource) skipSpace() {
	for s.at < len(s.line) {
		if c := s.line[s.at]; c != ' ' && c != '\t' && c != '\r' {
			return
		}
		s.at++
	}
}

// nextIs skips white space and reports whether the next byte is c.
func (s *jsonSource) nextIs(c byte) bool {
	s.skipSpace()
	return s.at < len(s.line) && s.line[s.at] == c
}

// accept skips white space and consumes the next byte if it is c.
func (s *jsonSource) accept(c byte) bool {
	if !s.nextIs(c) {
		return false
	}
	s.at++
	return true
}

func (s *jsonSource) parseValue() (Value, error) {
	switch {
	case s.nextIs('"'):
		text, err := s.parseString()
		return Value{kind: String, str: text}, err
	case s.nextIs('['):
		return s.parseList()
	case s.nextIs('{'):
		return s.skipNested()
	}
	rest := s.line[s.at:]
	end := strings.IndexAny(rest, ",}] \t\r\n")
	if end < 0 {
		end = len(rest)
	}
	var value Value
	switch token := rest[:end]; {
	case token == "null", s.lenient && token == "NaN":
		value.kind = Null
	case s.lenient && (token == "Infinity" || token == "-Infinity"):
		value = Value{kind: String, str: token}
	case token == "true":
		value = Value{kind: Boolean, Int: 1}
	case token == "false":
		value.kind = Boolean
	case isJSONNumber(token):
		value = Value{kind: Decimal, str: token}
	default:
		return Value{}, s.errorf("%s is not a JSON value", excerpt(token))
	}
	s.at += end
	return value, nil
}

// parseString parses a string. If it has no escapes, the result is a substring of the line.
func (s *jsonSource) parseString() (string, error) {
	rest := s.line[s.at:]
	plain, end := true, 1
	for end < len(rest) && rest[end] != '"' {
		if rest[end] == '\\' {
			end++
		}
		plain = plain && end < len(rest) && rest[end] >= ' ' && rest[end-1] != '\\'
		end++
	}
	if end >= len(rest) {
		return "", s.errorf("unterminated string")
	}
	if text := rest[1:end]; plain && utf8.ValidString(text) {
		s.at += end + 1
		return text, nil
	}
	var text string
	if err := json.Unmarshal([]byte(rest[:end+1]), &text); err != nil {
		return "", s.errorf("%s is not a valid JSON string: %w", excerpt(rest[1:end]), err)
	}
	s.at += end + 1
	return text, nil
}

// parseList parses an array of scalars. An array that contains arrays or objects is skipped as nested.
func (s *jsonSource) parseList() (Value, error) {
	begin := s.at
	s.accept('[')
	var texts []string
	for more := !s.accept(']'); more; {
		if s.nextIs('[') || s.nextIs('{') {
			s.at = begin
			return s.skipNested()
		}
		value, err := s.parseValue()
		if err != nil {
			return Value{}, err
		}
		texts = append(texts, value.text())
		if more = s.accept(','); !more && !s.accept(']') {
			return Value{}, s.errorf("expected a comma or ] after a list element")
		}
	}
	return listValue(texts), nil
}

// skipNested skips an object or a nested array.
func (s *jsonSource) skipNested() (Value, error) {
	var value json.RawMessage
	decoder := json.NewDecoder(strings.NewReader(s.line[s.at:]))
	if err := decoder.Decode(&value); err != nil {
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = errors.New("unclosed bracket")
		}
		return Value{}, s.errorf("%w", err)
	}
	s.at += int(decoder.InputOffset())
	return Value{kind: Nested}, nil
}

// IsJSONNumber reports whether text is a JSON number (RFC 8259, section 6).
func isJSONNumber(text string) bool {
	text = strings.TrimPrefix(text, "-")
	digits := func() (n int) {
		for n < len(text) && text[n] >= '0' && text[n] <= '9' {
			n++
		}
		text = text[n:]
		return n
	}
	zero := strings.HasPrefix(text, "0")
	if n := digits(); n == 0 || zero && n > 1 {
		return false
	}
	if rest, found := strings.CutPrefix(text, "."); found {
		if text = rest; digits() == 0 {
			return false
		}
	}
	if text != "" && (text[0] == 'e' || text[0] == 'E') {
		text = text[1:]
		if text != "" && (text[0] == '+' || text[0] == '-') {
			text = text[1:]
		}
		return digits() > 0 && text == ""
	}
	return text == ""
}
