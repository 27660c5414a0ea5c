// Package jsonl reads JSON Lines, and JSON arrays of objects. Each object is a record, and its fields are the columns.
// An absent or null field is a missing value. An array of scalars is a list, which each(column) can read. Start with
// NewReader.
package jsonl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/weir-ml/weir/dataloader/internal/jsonarray"
	"github.com/weir-ml/weir/dataloader/internal/jsonvalue"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition/encoding"
)

// source decodes one JSON object per record.
type source struct {
	tabular.LineReader
	pos    int // offset of the next byte to parse in the line
	column int // 1-based position of the syntax error in the line, or 0
	// lenient accepts NaN as a missing value, and Infinity as a string that is not a finite number. Many programs write
	// both. See encoding.MissingMarkers.
	lenient bool
	nested  jsonvalue.Parser
	array   *jsonarray.Scanner // if not nil, splits the records instead of LineReader
}

// ArrayStart matches the start of a JSON array of objects.
var ArrayStart = regexp.MustCompile(`^\x{feff}?\s*\[\s*\{`)

// NewArrayReader returns a reader for a JSON array of objects, or for a sequence of objects that may span lines.
func NewArrayReader(name string, content io.Reader) *tabular.RowReader {
	return newReader(name, &source{LineReader: tabular.LineReader{Name: name}, array: jsonarray.New(content, tabular.MaxRecordBytes)})
}

// NewReader returns a reader for JSON Lines. name is used in messages.
func NewReader(name string, content io.Reader) *tabular.RowReader {
	return newReader(name, &source{LineReader: tabular.NewLineReader(name, content)})
}

func newReader(name string, s *source) *tabular.RowReader {
	r := tabular.NewNamedReader(name, s)
	r.HasJSON = true
	return r
}

func (s *source) Position() string {
	if s.array != nil { // All records may be on one line.
		return fmt.Sprintf("%s, record %d", s.LineReader.Position(), s.array.Records())
	}
	if s.column > 0 {
		return fmt.Sprintf("%s:%d", s.LineReader.Position(), s.column)
	}
	return s.LineReader.Position()
}

func (s *source) Next() error {
	s.pos, s.column = 0, 0
	if s.array == nil {
		return s.LineReader.Next()
	}
	var err error
	if s.Line, s.LineNumber, err = s.array.Next(); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("%s: %w", s.LineReader.Position(), err)
	}
	return err
}

// errorf returns a syntax error and records its column for Position.
func (s *source) errorf(format string, args ...any) error {
	s.column = s.pos + 1
	return fmt.Errorf(format, args...)
}

func (s *source) Decode(r *tabular.RowReader) error {
	s.lenient = r.Edition.Has(encoding.MissingMarkers)
	s.nested.Finite = !r.Edition.Has(encoding.NestedNaN)
	if !s.accept('{') {
		return s.errorf(`%s is not an object; JSON Lines needs one object per line, such as {"a": 1}`, tabular.Excerpt(s.Line))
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
			return s.errorf("expected a colon after field name %s", tabular.Excerpt(name))
		}
		column, err := r.Find(name)
		if err != nil {
			return err
		}
		start := s.pos
		value, err := s.parseValue()
		if err != nil {
			return err
		}
		if r.JSONProjection != nil && column >= 0 {
			r.FillJSON(column, jsonvalue.OneLine(strings.TrimSpace(s.Line[start:s.pos])))
		}
		if column < 0 && value.Kind == tabular.List {
			err = r.FillVector(name, value.Str)
		} else {
			err = r.Fill(column, value)
		}
		if err != nil {
			return err
		}
		more = s.accept(',')
		if !more && !s.accept('}') {
			return s.errorf("expected a comma or } after the value of field %s", tabular.Excerpt(name))
		}
	}
	s.skipSpace()
	if s.pos < len(s.Line) {
		return s.errorf("unexpected text after the object")
	}
	return nil
}

func (s *source) skipSpace() {
	for s.pos < len(s.Line) {
		if c := s.Line[s.pos]; c != ' ' && c != '\t' && c != '\r' {
			return
		}
		s.pos++
	}
}

// nextIs skips white space and reports whether the next byte is c.
func (s *source) nextIs(c byte) bool {
	s.skipSpace()
	return s.pos < len(s.Line) && s.Line[s.pos] == c
}

// accept skips white space and consumes the next byte if it is c.
func (s *source) accept(c byte) bool {
	if !s.nextIs(c) {
		return false
	}
	s.pos++
	return true
}

func (s *source) parseValue() (tabular.Value, error) {
	switch {
	case s.nextIs('"'):
		text, err := s.parseString()
		return tabular.Value{Kind: tabular.String, Str: text}, err
	case s.nextIs('['):
		return s.parseList()
	case s.nextIs('{'):
		return s.parseNested()
	}
	rest := s.Line[s.pos:]
	end := strings.IndexAny(rest, ",}] \t\r\n")
	if end < 0 {
		end = len(rest)
	}
	var value tabular.Value
	switch token := rest[:end]; {
	case token == "null", s.lenient && token == "NaN":
		value.Kind = tabular.Null
	case s.lenient && (token == "Infinity" || token == "-Infinity"):
		value = tabular.Value{Kind: tabular.String, Str: token}
	case token == "true":
		value = tabular.Value{Kind: tabular.Boolean, Int: 1}
	case token == "false":
		value.Kind = tabular.Boolean
	case tabular.IsJSONNumber(token):
		value = tabular.Value{Kind: tabular.Decimal, Str: token}
	default:
		return tabular.Value{}, s.errorf("%s is not a JSON value", tabular.Excerpt(token))
	}
	s.pos += end
	return value, nil
}

// parseString parses a string. If it has no escapes, the result is a substring of the line.
func (s *source) parseString() (string, error) {
	rest := s.Line[s.pos:]
	isPlain, end := true, 1
	for end < len(rest) && rest[end] != '"' {
		if rest[end] == '\\' {
			end++
		}
		isPlain = isPlain && end < len(rest) && rest[end] >= ' ' && rest[end-1] != '\\'
		end++
	}
	if end >= len(rest) {
		return "", s.errorf("unterminated string")
	}
	if text := rest[1:end]; isPlain && utf8.ValidString(text) {
		s.pos += end + 1
		return text, nil
	}
	var text string
	if err := json.Unmarshal([]byte(rest[:end+1]), &text); err != nil {
		return "", s.errorf("%s is not a valid JSON string: %w", tabular.Excerpt(rest[1:end]), err)
	}
	s.pos += end + 1
	return text, nil
}

// parseList parses an array of scalars. An array that contains arrays or objects is nested.
func (s *source) parseList() (tabular.Value, error) {
	start := s.pos
	s.accept('[')
	var values []string
	for more := !s.accept(']'); more; {
		if s.nextIs('[') || s.nextIs('{') {
			s.pos = start
			return s.parseNested()
		}
		value, err := s.parseValue()
		if err != nil {
			return tabular.Value{}, err
		}
		values = append(values, value.Text())
		more = s.accept(',')
		if !more && !s.accept(']') {
			return tabular.Value{}, s.errorf("expected a comma or ] after a list element")
		}
	}
	return tabular.ListValue(values), nil
}

// parseNested parses an object or a nested array.
func (s *source) parseNested() (tabular.Value, error) {
	value, err := s.nested.ParsePrefix(s.Line[s.pos:])
	if err != nil {
		return tabular.Value{}, s.errorf("%w", err)
	}
	s.pos += len(value.JSON())
	return tabular.Value{Kind: tabular.Nested, Str: value.JSON()}, nil
}
