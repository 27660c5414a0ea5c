// Package jsonarray splits a JSON document into records without loading all of it. The document is an array of objects,
// or a sequence of objects with any whitespace between them. Start with New.
//
// It cannot use encoding/json/jsontext, which stops for good at NaN, as Python writes it, and at the first invalid record.
package jsonarray

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Scanner finds the boundaries of records. It leaves their content to the caller's parser.
type Scanner struct {
	in       *bufio.Reader
	maxBytes int
	line     int // 1-based line of the next byte
	records  int
	inArray  bool
	record   []byte
}

// New returns a scanner that rejects records longer than maxBytes.
func New(in io.Reader, maxBytes int) *Scanner {
	return &Scanner{in: bufio.NewReaderSize(in, 64<<10), maxBytes: maxBytes, line: 1}
}

// Records returns the number of records so far.
func (s *Scanner) Records() int { return s.records }

const formatAdvice = `write an array of objects, such as [{"a": 1}, {"a": 2}] (in pandas: orient="records")`

// Next returns the next object as one line, and the line on which it starts. It returns io.EOF after the last one.
// Other errors are fatal, and are returned with the line of the problem.
func (s *Scanner) Next() (record string, line int, err error) {
	if err := s.advance(); err != nil {
		return "", s.line, err
	}
	line = s.line
	if err := s.readObject(); err != nil {
		return "", line, err
	}
	s.records++
	if s.records == 1 && !s.inArray {
		if _, err := s.peek(); errors.Is(err, io.EOF) && isWrapper(s.record) {
			return "", line, errors.New("the file is a single object, not a list of records; " + formatAdvice)
		}
	}
	return string(s.record), line, nil
}

// advance consumes the punctuation before the next object.
func (s *Scanner) advance() error {
	c, err := s.peek()
	if err == nil && s.records == 0 && c == '[' {
		s.inArray = true
		c, err = s.skip()
	} else if err == nil && s.inArray && c != ']' {
		if c != ',' {
			return errors.New("expected a comma or ] after a record")
		}
		c, err = s.skip()
	}
	switch {
	case errors.Is(err, io.EOF) && s.inArray:
		return errors.New("the array is not closed; the file may be truncated")
	case err != nil:
		return err
	case c == ']' && s.inArray:
		if _, err := s.skip(); err != nil {
			s.inArray = false
			return err
		}
		return errors.New("unexpected text after the end of the array")
	case c != '{':
		return errors.New("a record is not an object; " + formatAdvice)
	}
	return nil
}

// peek returns the next byte that is not whitespace, without consuming it.
func (s *Scanner) peek() (byte, error) {
	for {
		c, err := s.in.ReadByte()
		switch {
		case err != nil:
			return 0, err
		case c == '\n':
			s.line++
		case c != ' ' && c != '\t' && c != '\r':
			return c, s.in.UnreadByte()
		}
	}
}

// skip consumes the byte that peek returned, and peeks again.
func (s *Scanner) skip() (byte, error) {
	if _, err := s.in.Discard(1); err != nil {
		return 0, err
	}
	return s.peek()
}

func (s *Scanner) readObject() error {
	s.record = s.record[:0]
	depth, inString, escaped := 0, false, false
	for len(s.record) < s.maxBytes {
		c, err := s.in.ReadByte()
		if errors.Is(err, io.EOF) {
			return errors.New("the object is not closed; the file may be truncated")
		}
		if err != nil {
			return err
		}
		if c == '\n' {
			s.line++
			if !inString {
				c = ' '
			}
		}
		s.record = append(s.record, c)
		switch {
		case escaped:
			escaped = false
		case inString:
			inString, escaped = c != '"', c == '\\'
		case c == '"':
			inString = true
		case c == '{':
			depth++
		case c == '}':
			depth--
			if depth == 0 {
				return nil
			}
		}
	}
	return fmt.Errorf("the object is longer than %d MiB; %s", s.maxBytes>>20, formatAdvice)
}

// isWrapper reports whether an object holds a whole table: by column, or as a list of objects under some key.
func isWrapper(object []byte) bool {
	var members map[string]json.RawMessage
	if json.Unmarshal(object, &members) != nil {
		return false
	}
	nested := 0
	for _, value := range members {
		if value[0] == '[' && bytes.TrimSpace(value[1:])[0] == '{' {
			return true
		}
		if value[0] == '[' || value[0] == '{' {
			nested++
		}
	}
	return nested == len(members)
}
