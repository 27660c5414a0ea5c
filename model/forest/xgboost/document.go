package xgboost

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"strconv"

	"github.com/weir-ml/weir/internal/text/textfile"
)

// A document is JSON or UBJSON, decoded to map[string]any, []any, string, float64 and nil. A boolean is 0 or 1, and a
// list of numbers is a []float64.
//
// encoding/json cannot do this: XGBoost writes NaN and Infinity, and its decimals denote the nearest float32.

// maxNesting limits the depth of a document. A model has depth 8.
const maxNesting = 32

// parser reads a document. After the first error it is at the end of the data.
type parser struct {
	data []byte
	pos  int
	err  error
}

// parseDocument decodes a file whose top level is an object.
func parseDocument(content []byte) (any, error) {
	p := &parser{data: textfile.TrimMark(content)}
	var document any
	if isUBJSON(p.data) {
		document = p.binaryValue(p.byte(), 0)
	} else {
		document = p.textValue(0)
		p.skipSpace()
	}
	if p.pos < len(p.data) {
		p.fail("unexpected data after the model")
	}
	return document, p.err
}

// isUBJSON reports whether data begins with an object and the type of its first key's length.
func isUBJSON(data []byte) bool { return len(data) > 1 && data[0] == '{' && integerSize(data[1]) > 0 }

func (p *parser) fail(problem string) {
	if p.err == nil {
		p.err = fmt.Errorf("%s at byte %d", problem, p.pos)
	}
	p.pos = len(p.data)
}

// take returns the next size bytes, or nil.
func (p *parser) take(size int) []byte {
	if size > len(p.data)-p.pos {
		p.pos = len(p.data)
		p.fail("unexpected end of the file")
		return nil
	}
	p.pos += size
	return p.data[p.pos-size : p.pos]
}

func (p *parser) byte() byte {
	if b := p.take(1); b != nil {
		return b[0]
	}
	return 0
}

// accept consumes the next byte if it is c.
func (p *parser) accept(c byte) bool {
	found := p.pos < len(p.data) && p.data[p.pos] == c
	if found {
		p.pos++
	}
	return found
}

// listBuilder collects a list, as a []float64 for as long as it has only numbers.
type listBuilder struct {
	numbers []float64
	values  []any
}

func (b *listBuilder) add(value any) {
	if x, isNumber := value.(float64); isNumber && b.values == nil {
		b.numbers = append(b.numbers, x)
		return
	}
	for _, x := range b.numbers {
		b.values = append(b.values, x)
	}
	b.numbers, b.values = nil, append(b.values, value)
}

func (b *listBuilder) list() any {
	if b.values != nil {
		return b.values
	}
	return b.numbers
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\r' || c == '\t' }

func (p *parser) skipSpace() {
	for p.pos < len(p.data) && isSpace(p.data[p.pos]) {
		p.pos++
	}
}

// acceptToken is accept after optional white space.
func (p *parser) acceptToken(c byte) bool {
	p.skipSpace()
	return p.accept(c)
}

func (p *parser) expectToken(c byte) {
	p.skipSpace()
	if p.byte() != c {
		p.fail("expected " + strconv.QuoteRune(rune(c)))
	}
}

// textElements calls read for each element of a JSON list or object.
func (p *parser) textElements(closing byte, read func()) {
	if p.acceptToken(closing) {
		return
	}
	for read(); p.acceptToken(','); {
		read()
	}
	p.expectToken(closing)
}

func (p *parser) textValue(depth int) any {
	switch {
	case depth > maxNesting:
		p.fail("values are nested too deeply")
		return nil
	case p.acceptToken('{'):
		object := make(map[string]any)
		p.textElements('}', func() {
			p.expectToken('"')
			key := p.textString()
			p.expectToken(':')
			object[key] = p.textValue(depth + 1)
		})
		return object
	case p.accept('['):
		var b listBuilder
		p.textElements(']', func() { b.add(p.textValue(depth + 1)) })
		return b.list()
	case p.accept('"'):
		return p.textString()
	}
	return p.textScalar()
}

// textString reads a string whose opening quote has been consumed.
func (p *parser) textString() (s string) {
	start := p.pos - 1
	for c := p.byte(); c != '"' && p.err == nil; c = p.byte() {
		if c == '\\' {
			p.byte()
		}
	}
	if p.err == nil && json.Unmarshal(p.data[start:p.pos], &s) != nil {
		p.fail("invalid string")
	}
	return s
}

func (p *parser) textScalar() any {
	size := bytes.IndexAny(p.data[p.pos:], ",]} \n\r\t")
	if size < 0 {
		size = len(p.data) // A scalar cannot end the document.
	}
	word := p.take(size)
	switch string(word) {
	case "null":
		return nil
	case "false":
		return 0.0
	case "true":
		return 1.0
	}
	precision := 64
	if bytes.ContainsAny(word, ".eE") {
		precision = 32
	}
	x, err := strconv.ParseFloat(string(word), precision)
	if err != nil {
		p.fail("invalid number")
	}
	return x
}

// integerSize returns the size of a UBJSON integer type, or 0 for other markers.
func integerSize(marker byte) int {
	switch marker {
	case 'i', 'U':
		return 1
	case 'I':
		return 2
	case 'l':
		return 4
	case 'L':
		return 8
	}
	return 0
}

func (p *parser) binaryNumber(marker byte) float64 {
	size := integerSize(marker)
	switch {
	case marker == 'd':
		size = 4
	case marker == 'D':
		size = 8
	case size == 0:
		p.fail("expected a number")
	}
	var padded [8]byte // UBJSON is big-endian.
	copy(padded[:], p.take(size))
	bits := binary.BigEndian.Uint64(padded[:])
	switch marker {
	case 'd':
		return float64(math.Float32frombits(uint32(bits >> 32)))
	case 'D':
		return math.Float64frombits(bits)
	case 'U':
		return float64(padded[0])
	}
	return float64(int64(bits) >> (64 - 8*size))
}

// binaryLength reads the length of a string or list, which cannot exceed the rest of the file.
func (p *parser) binaryLength() int {
	marker := p.byte()
	n := p.binaryNumber(marker)
	if integerSize(marker) == 0 || n < 0 || n > float64(len(p.data)-p.pos) {
		p.fail("a length exceeds the rest of the file")
		return 0
	}
	return int(n)
}

func (p *parser) binaryString() string { return string(p.take(p.binaryLength())) }

func (p *parser) binaryValue(marker byte, depth int) any {
	if depth > maxNesting {
		p.fail("values are nested too deeply")
		return nil
	}
	switch marker {
	case '{':
		object := make(map[string]any)
		for p.err == nil && !p.accept('}') {
			key := p.binaryString()
			object[key] = p.binaryValue(p.byte(), depth+1)
		}
		return object
	case '[':
		return p.binaryList(depth)
	case 'S':
		return p.binaryString()
	case 'Z':
		return nil
	case 'F':
		return 0.0
	case 'T':
		return 1.0
	}
	return p.binaryNumber(marker)
}

// binaryList reads a list that has a type and a count, only a count, or a closing bracket.
func (p *parser) binaryList(depth int) any {
	var b listBuilder
	switch {
	case p.accept('$'):
		marker := p.byte()
		if p.byte() != '#' {
			p.fail("a typed list has no count")
		}
		for count := p.binaryLength(); count > 0 && p.err == nil; count-- {
			b.numbers = append(b.numbers, p.binaryNumber(marker))
		}
	case p.accept('#'):
		for count := p.binaryLength(); count > 0 && p.err == nil; count-- {
			b.add(p.binaryValue(p.byte(), depth+1))
		}
	default:
		for p.err == nil && !p.accept(']') {
			b.add(p.binaryValue(p.byte(), depth+1))
		}
	}
	return b.list()
}
