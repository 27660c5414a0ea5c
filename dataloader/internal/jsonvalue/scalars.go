package jsonvalue

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// The characters that have a short escape sequence, and the letter of each.
const (
	escapedCharacters = "\"\\/\b\f\n\r\t"
	escapeLetters     = `"\/bfnrt`
)

// AppendString appends text as a JSON string. Bytes that are not UTF-8 are kept.
func AppendString[Text string | []byte](b []byte, text Text) []byte {
	b = append(b, '"')
	start := 0
	for i := range len(text) {
		c := text[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		b = append(b, text[start:i]...)
		start = i + 1
		if short := strings.IndexByte(escapedCharacters, c); short >= 0 {
			b = append(b, '\\', escapeLetters[short])
		} else {
			b = fmt.Appendf(b, `\u%04x`, c)
		}
	}
	b = append(b, text[start:]...)
	return append(b, '"')
}

// unquote returns the content of a string that a Parser has accepted.
func unquote(quoted string) string {
	rest := quoted[1 : len(quoted)-1]
	if !strings.Contains(rest, `\`) {
		return rest
	}
	text := make([]byte, 0, len(rest))
	for {
		plain := strings.IndexByte(rest, '\\')
		if plain < 0 {
			return string(append(text, rest...))
		}
		text = append(text, rest[:plain]...)
		character, size := unescape(rest[plain:])
		rest = rest[plain+size:]
		if utf16.IsSurrogate(character) {
			low, size := unescape(rest)
			character = utf16.DecodeRune(character, low)
			if character != utf8.RuneError {
				rest = rest[size:]
			}
		}
		text = utf8.AppendRune(text, character)
	}
}

// unescape decodes the escape sequence at the start of text. size is 0 if there is none.
func unescape(text string) (character rune, size int) {
	if len(text) < 2 || text[0] != '\\' {
		return 0, 0
	}
	if short := strings.IndexByte(escapeLetters, text[1]); short >= 0 {
		return rune(escapedCharacters[short]), 2
	}
	if text[1] != 'u' || len(text) < 6 {
		return 0, 0
	}
	code, err := strconv.ParseUint(text[2:6], 16, 16)
	if err != nil {
		return 0, 0
	}
	return rune(code), 6
}

// AppendFloat appends the shortest form of a float of the given bit size that is not read as an integer.
func AppendFloat(b []byte, x float64, bits int) []byte {
	switch magnitude := math.Abs(x); {
	case math.IsNaN(x):
		return append(b, "NaN"...)
	case math.IsInf(x, 1):
		return append(b, "Infinity"...)
	case math.IsInf(x, -1):
		return append(b, "-Infinity"...)
	case magnitude >= 1e21 || (magnitude < 1e-21 && x != 0):
		return strconv.AppendFloat(b, x, 'e', -1, bits)
	}
	start := len(b)
	b = strconv.AppendFloat(b, x, 'f', -1, bits)
	if bytes.IndexByte(b[start:], '.') < 0 {
		b = append(b, ".0"...)
	}
	return b
}

// IsInteger reports whether a JSON number is written as an integer.
func IsInteger(number string) bool {
	return !strings.ContainsAny(number, ".eE") && !isNonFinite(number)
}

// FitsFloat reports whether a float64 holds a JSON number: an integer exactly, and any other number to the 17 digits with
// which programs write floats.
func FitsFloat(number string) bool {
	const safeDigits, maxDigits = 15, 17
	mantissa := number
	if exponent := strings.IndexAny(number, "eE"); exponent >= 0 {
		mantissa = number[:exponent]
	} else if len(number) <= safeDigits {
		return true
	}
	x, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return false
	}
	if IsInteger(number) {
		return strconv.FormatFloat(x, 'f', 0, 64) == number
	}
	digits := strings.Trim(mantissa, "-0.")
	underflows := x == 0 && digits != ""
	return !underflows && len(digits)-strings.Count(digits, ".") <= maxDigits
}

// OneLine removes the line breaks from a JSON text. Its strings cannot contain any.
func OneLine(text string) string {
	if !strings.Contains(text, "\n") && !strings.Contains(text, "\r") {
		return text
	}
	return lineBreaks.Replace(text)
}

var lineBreaks = strings.NewReplacer("\r", "", "\n", "")
