// Package jsonvalue parses the JSON text of one value of a table. Unlike encoding/json, it keeps the order of keys, the
// digits of numbers and the bytes of strings, accepts NaN and Infinity as Python writes them, and reuses its memory.
// Start with Parser.
package jsonvalue

import (
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Kind is the type of a JSON value.
type Kind uint8

// The kinds of values.
const (
	Null Kind = iota
	Boolean
	Number
	String
	Array
	Object
)

func (k Kind) String() string {
	return [...]string{"null", "a boolean", "a number", "a string", "a list", "an object"}[k]
}

// Value is a parsed value: its own token, followed by the tokens of its contents in the order of the text. The zero Value
// is null.
type Value []token

type token struct {
	kind Kind
	size int32 // number of tokens in the value, including this one
	text string
}

// Kind returns the type of the value.
func (v Value) Kind() Kind {
	if len(v) == 0 {
		return Null
	}
	return v[0].kind
}

// JSON returns the value as it is written.
func (v Value) JSON() string {
	if len(v) == 0 {
		return "null"
	}
	return v[0].text
}

// Text returns the content of a string, and any other value as it is written.
func (v Value) Text() string {
	if v.Kind() == String {
		return unquote(v[0].text)
	}
	return v.JSON()
}

// IsEmpty reports whether an array or object has no contents.
func (v Value) IsEmpty() bool { return len(v) <= 1 }

// Elements iterates over an array.
func (v Value) Elements() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		for rest := v[1:]; len(rest) > 0; rest = rest[rest[0].size:] {
			if !yield(rest[:rest[0].size]) {
				return
			}
		}
	}
}

// Members iterates over the keys and values of an object.
func (v Value) Members() iter.Seq2[Value, Value] {
	return func(yield func(key, value Value) bool) {
		for rest := v[1:]; len(rest) > 0; rest = rest[1+rest[1].size:] {
			if !yield(rest[:1], rest[1:1+rest[1].size]) {
				return
			}
		}
	}
}

// Parser parses values. The zero Parser is ready to use. A Value is valid until its parser's next call.
type Parser struct {
	// Finite rejects NaN and Infinity, as RFC 8259 does.
	Finite bool

	text   string
	pos    int
	tokens []token
}

// maxDepth is the limit of encoding/json.
const maxDepth = 10000

var errUnclosed = errors.New("unclosed bracket")

// Parse parses a text that consists of one value. An empty text is null.
func (p *Parser) Parse(text string) (Value, error) {
	if text == "" {
		return nil, nil
	}
	v, err := p.ParsePrefix(text)
	if err != nil {
		return nil, err
	}
	p.skipSpace()
	if p.pos < len(text) {
		return nil, p.expected("the end of the value")
	}
	return v, nil
}

// ParsePrefix parses the value at the start of text.
func (p *Parser) ParsePrefix(text string) (Value, error) {
	p.text, p.pos, p.tokens = text, 0, p.tokens[:0]
	if err := p.value(0); err != nil {
		return nil, err
	}
	return p.tokens, nil
}

func (p *Parser) value(depth int) (err error) {
	p.skipSpace()
	start, index := p.pos, len(p.tokens)
	p.tokens = append(p.tokens, token{})
	var kind Kind
	switch {
	case p.accept('"'):
		kind, err = String, p.restOfString()
	case p.accept('['):
		kind, err = Array, p.contents(']', depth+1)
	case p.accept('{'):
		kind, err = Object, p.contents('}', depth+1)
	default:
		kind, err = p.literal()
	}
	p.tokens[index] = token{kind, int32(len(p.tokens) - index), p.text[start:p.pos]}
	return err
}

// contents parses an array or object after its opening bracket.
func (p *Parser) contents(closing byte, depth int) error {
	if depth > maxDepth {
		return fmt.Errorf("more than %d levels of nesting", maxDepth)
	}
	if p.accept(closing) {
		return nil
	}
	for {
		if closing == '}' {
			if err := p.key(); err != nil {
				return err
			}
		}
		if err := p.value(depth); err != nil {
			return err
		}
		if p.accept(closing) {
			return nil
		}
		if !p.accept(',') {
			return p.expected("a comma or " + string(closing))
		}
	}
}

func (p *Parser) key() error {
	if !p.accept('"') {
		return p.expected("a quoted field name")
	}
	start := p.pos - 1
	if err := p.restOfString(); err != nil {
		return err
	}
	p.tokens = append(p.tokens, token{String, 1, p.text[start:p.pos]})
	if !p.accept(':') {
		return p.expected("a colon")
	}
	return nil
}

// restOfString validates a string after its opening quote.
func (p *Parser) restOfString() error {
	for p.pos < len(p.text) {
		switch c := p.text[p.pos]; {
		case c == '"':
			p.pos++
			return nil
		case c == '\\':
			_, size := unescape(p.text[p.pos:])
			if size == 0 {
				return p.expected("a valid escape sequence")
			}
			p.pos += size
		case c < ' ':
			return p.expected("an escaped control character")
		default:
			p.pos++
		}
	}
	return errors.New("unterminated string")
}

func (p *Parser) literal() (Kind, error) {
	end := p.pos
	for end < len(p.text) && !endsLiteral(p.text[end]) {
		end++
	}
	var kind Kind
	switch text := p.text[p.pos:end]; {
	case text == "null":
		kind = Null
	case text == "true", text == "false":
		kind = Boolean
	case tabular.IsJSONNumber(text), !p.Finite && isNonFinite(text):
		kind = Number
	default:
		return Null, p.expected("a JSON value")
	}
	p.pos = end
	return kind, nil
}

func isNonFinite(text string) bool {
	return text == "NaN" || strings.TrimPrefix(text, "-") == "Infinity"
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

func endsLiteral(c byte) bool { return c == ',' || c == ']' || c == '}' || isSpace(c) }

func (p *Parser) skipSpace() {
	for p.pos < len(p.text) && isSpace(p.text[p.pos]) {
		p.pos++
	}
}

// accept skips white space and consumes the next byte if it is c.
func (p *Parser) accept(c byte) bool {
	p.skipSpace()
	if p.pos == len(p.text) || p.text[p.pos] != c {
		return false
	}
	p.pos++
	return true
}

func (p *Parser) expected(want string) error {
	if p.pos == len(p.text) {
		return errUnclosed
	}
	return fmt.Errorf("expected %s, got %s", want, tabular.Excerpt(p.text[p.pos:]))
}
