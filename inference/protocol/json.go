package protocol

import (
	"fmt"
	"unicode/utf16"
	"unicode/utf8"
)

// reader is a single-pass JSON parser. It accepts the same input as encoding/json, plus NaN and Infinity, which Python
// emits. Package jsontext rejects those, and needs 1.8 to 2 times the CPU time for a record or a tensor, and 1.3 times for
// strings with escapes.
type reader struct {
	text  []byte
	pos   int
	depth int
	// unescaped is the buffer for the last string that needed unescaping.
	unescaped []byte
	// interned has common strings, to avoid allocations. dimensions is the buffer for shapes.
	interned   map[string]string
	dimensions []int64
}

// maxDepth bounds the nesting of lists and objects.
const maxDepth = 1000

// peek skips whitespace and returns the next byte without consuming it, or 0 at the end.
func (r *reader) peek() byte {
	for ; r.pos < len(r.text); r.pos++ {
		if c := r.text[r.pos]; c > ' ' || (c != ' ' && c != '\n' && c != '\r' && c != '\t') {
			return c
		}
	}
	return 0
}

// syntaxError returns an error that states what was expected at the current position.
func (r *reader) syntaxError(want string) error {
	r.peek()
	found := "end of input"
	if r.pos < len(r.text) {
		found = fmt.Sprintf("%q", r.text[r.pos:min(r.pos+20, len(r.text))])
	}
	return Errorf(codeBadRequest, "the request is not valid JSON: at byte %d, expected %s, got %s", r.pos+1, want, found)
}

// end returns an error if any input remains.
func (r *reader) end() error {
	if r.peek() != 0 || r.pos < len(r.text) {
		return r.syntaxError("end of input")
	}
	return nil
}

// elements calls visit for each element of the list or object whose opening bracket is next.
func (r *reader) elements(closing byte, visit func() error) error {
	r.pos++
	r.depth++
	if r.depth > maxDepth {
		return Errorf(codeBadRequest, "the request is nested more than %d levels deep", maxDepth)
	}
	defer func() { r.depth-- }()
	if r.peek() == closing {
		r.pos++
		return nil
	}
	for {
		if err := visit(); err != nil {
			return err
		}
		switch r.peek() {
		case ',':
			r.pos++
		case closing:
			r.pos++
			return nil
		default:
			return r.syntaxError("a comma or " + string(closing))
		}
	}
}

// object calls visit for each member of an object. visit must consume the value and must not retain name.
func (r *reader) object(visit func(name []byte) error) error {
	if r.peek() != '{' {
		return r.syntaxError("an object")
	}
	return r.elements('}', func() error {
		if r.peek() != '"' {
			return r.syntaxError("a name in double quotes")
		}
		name, err := r.string()
		if err != nil {
			return err
		}
		if r.peek() != ':' {
			return r.syntaxError("a colon")
		}
		r.pos++
		return visit(name)
	})
}

// list calls visit for each element of a list. visit must consume the element.
func (r *reader) list(visit func() error) error {
	if r.peek() != '[' {
		return r.syntaxError("a list")
	}
	return r.elements(']', visit)
}

// string reads the string whose opening quote is next. The result is valid until the next call.
func (r *reader) string() ([]byte, error) {
	r.pos++
	start := r.pos
	for i := start; i < len(r.text); i++ {
		switch c := r.text[i]; {
		case c == '"':
			r.pos = i + 1
			return r.text[start:i], nil
		case c < ' ':
			r.pos = i
			return nil, r.syntaxError("a closing quote")
		case c == '\\' || c >= utf8.RuneSelf:
			return r.unescape(start, i)
		}
	}
	r.pos = len(r.text)
	return nil, r.syntaxError("a closing quote")
}

// unescape is the slow path for a string that begins at start and has an escape or a non-ASCII byte at i.
func (r *reader) unescape(start, i int) ([]byte, error) {
	dst := append(r.unescaped[:0], r.text[start:i]...)
	for i < len(r.text) {
		switch c := r.text[i]; {
		case c == '"':
			r.pos, r.unescaped = i+1, dst
			return dst, nil
		case c < ' ':
			r.pos = i
			return nil, r.syntaxError("a closing quote")
		case c == '\\':
			r.pos = i
			var n int
			if dst, n = appendEscaped(dst, r.text[i+1:]); n == 0 {
				return nil, r.syntaxError(`an escape such as \n or \u00e9`)
			}
			i += 1 + n
		case c < utf8.RuneSelf:
			dst = append(dst, c)
			i++
		default: // Invalid UTF-8 becomes U+FFFD.
			char, n := utf8.DecodeRune(r.text[i:])
			dst = utf8.AppendRune(dst, char)
			i += n
		}
	}
	r.pos = len(r.text)
	return nil, r.syntaxError("a closing quote")
}

// appendEscaped decodes the escape sequence that follows a backslash. It returns the number of bytes consumed, or 0 if
// the sequence is invalid.
func appendEscaped(dst, text []byte) ([]byte, int) {
	if len(text) == 0 {
		return dst, 0
	}
	switch c := text[0]; c {
	case '"', '\\', '/':
		return append(dst, c), 1
	case 'b':
		return append(dst, '\b'), 1
	case 'f':
		return append(dst, '\f'), 1
	case 'n':
		return append(dst, '\n'), 1
	case 'r':
		return append(dst, '\r'), 1
	case 't':
		return append(dst, '\t'), 1
	case 'u':
		char, ok := parseHex4(text[1:])
		if !ok {
			return dst, 0
		}
		n := 5
		if utf16.IsSurrogate(char) {
			pair := rune(utf8.RuneError)
			if len(text) > n+1 && text[n] == '\\' && text[n+1] == 'u' {
				if second, ok := parseHex4(text[n+2:]); ok {
					pair = utf16.DecodeRune(char, second)
				}
			}
			char = pair
			if pair != utf8.RuneError {
				n += 6
			}
		}
		return utf8.AppendRune(dst, char), n
	}
	return dst, 0
}

// parseHex4 parses four hex digits.
func parseHex4(text []byte) (rune, bool) {
	if len(text) < 4 {
		return 0, false
	}
	n := rune(0)
	for _, c := range text[:4] {
		switch {
		case c-'0' <= 9:
			n = n<<4 | rune(c-'0')
		case c|0x20 >= 'a' && c|0x20 <= 'f':
			n = n<<4 | rune(c|0x20-'a'+10)
		default:
			return 0, false
		}
	}
	return n, true
}

// constant consumes and returns true, false, null, NaN or Infinity. It returns "" if none of them is next.
func (r *reader) constant() string {
	word := ""
	switch r.peek() {
	case 't':
		word = "true"
	case 'f':
		word = "false"
	case 'n':
		word = "null"
	case 'N':
		word = "NaN"
	case 'I':
		word = "Infinity"
	}
	if end := r.pos + len(word); word == "" || end > len(r.text) || string(r.text[r.pos:end]) != word {
		return ""
	}
	r.pos += len(word)
	return word
}

// digits consumes a JSON number and returns its literal, or nil if no number is next.
func (r *reader) digits() []byte {
	r.peek()
	text, i := r.text[r.pos:], 0
	skipDigits := func() bool {
		first := i
		for i < len(text) && text[i]-'0' <= 9 {
			i++
		}
		return i > first
	}
	if i < len(text) && text[i] == '-' {
		i++
	}
	first := i
	if !skipDigits() || (text[first] == '0' && i > first+1) {
		return nil
	}
	if i < len(text) && text[i] == '.' {
		i++
		if !skipDigits() {
			return nil
		}
	}
	if i < len(text) && text[i]|0x20 == 'e' {
		i++
		if i < len(text) && (text[i] == '+' || text[i] == '-') {
			i++
		}
		if !skipDigits() {
			return nil
		}
	}
	r.pos += i
	return text[:i]
}

// skip consumes the next value.
func (r *reader) skip() error {
	switch r.peek() {
	case '{':
		return r.object(func([]byte) error { return r.skip() })
	case '[':
		return r.list(r.skip)
	}
	_, err := r.value()
	return err
}

// skipNull consumes a null, and reports whether there was one.
func (r *reader) skipNull() bool { return r.peek() == 'n' && r.constant() != "" }

// value reads the next scalar. For a list or an object it returns kindNested and consumes nothing.
func (r *reader) value() (value, error) {
	switch c := r.peek(); {
	case c == '"':
		text, err := r.string()
		return value{kind: kindString, text: text}, err
	case c-'0' <= 9 || c == '-':
		if text := r.digits(); text != nil {
			return value{kind: kindDecimal, text: text}, nil
		}
		if rest := r.text[r.pos:]; len(rest) > len(minusInfinity) && string(rest[:len(minusInfinity)]) == minusInfinity {
			r.pos += len(minusInfinity)
			return value{kind: kindString, text: []byte(minusInfinity)}, nil
		}
	case c == '[' || c == '{':
		return value{kind: kindNested}, nil
	}
	switch word := r.constant(); word {
	case "":
		return value{}, r.syntaxError("a value")
	case "true", "false":
		return value{kind: kindBool, boolean: word == "true"}, nil
	case "Infinity":
		return value{kind: kindString, text: []byte(word)}, nil
	}
	return value{kind: kindMissing}, nil
}

const minusInfinity = "-Infinity"
