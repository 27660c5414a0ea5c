// Package canonical maps equivalent spellings of a value, such as 7 and 7.0, or $1,000 and 1000, to one form.
// model.PlainValue and model.Amount list the rules.
package canonical

import (
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/unicode/norm"
)

// Value returns the canonical form of a trimmed string.
func Value(text string) string {
	if isCommon(text) {
		return text
	}
	if !IsASCII(text) {
		text = Normalize(norm.NFC, strings.TrimSpace(DecodeText(text)))
	}
	switch text {
	case "true", "True", "TRUE":
		return "1"
	case "false", "False", "FALSE":
		return "0"
	}
	return plainNumber(text)
}

// Is reports whether text is non-empty and certainly equal to its Value.
func Is(text string) bool {
	return text != "" && text[0] > ' ' && text[len(text)-1] > ' ' && isCommon(text)
}

// isCommon is the fast path of Value. It returns true only if text is ASCII, has no point, and is neither a
// boolean nor -0. It checks eight bytes at a time, because it runs for every field.
func isCommon(text string) bool {
	n := len(text)
	if n < 4 {
		for i := range n {
			if text[i] >= utf8.RuneSelf || text[i] == '.' {
				return false
			}
		}
		return text != "-0"
	}
	if n < 8 {
		first := text[0] | 0x20
		return first != 't' && first != 'f' && specialBytes(uint64(load32(text))|uint64(load32(text[n-4:]))<<32) == 0
	}
	found := specialBytes(load64(text[n-8:]))
	for ; len(text) > 8; text = text[8:] {
		found |= specialBytes(load64(text))
	}
	return found == 0
}

// specialBytes returns 0 if all eight bytes are ASCII and none is a point.
func specialBytes(word uint64) uint64 {
	const low, high = 0x0101010101010101, 0x8080808080808080
	return (word | ((word ^ low*'.') - low)) & high
}

// load32 and load64 each compile to a single load.
func load32(s string) uint32 {
	return uint32(s[0]) | uint32(s[1])<<8 | uint32(s[2])<<16 | uint32(s[3])<<24
}

func load64(s string) uint64 {
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 | uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// IsASCII reports whether text has only ASCII characters.
func IsASCII(text string) bool {
	for i := range len(text) {
		if text[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// plainNumber strips redundant zeros from a number, and returns any other string unchanged.
func plainNumber(text string) string {
	digits, isNegative := strings.CutPrefix(text, "-")
	integer, fraction, _ := strings.Cut(digits, ".")
	if len(integer)+len(fraction) == 0 || !areDigits(integer) || !areDigits(fraction) || (len(integer) > 1 && integer[0] == '0') {
		return text
	}
	fraction = strings.TrimRight(fraction, "0")
	switch isZero := integer == "" || integer == "0"; {
	case isZero && fraction == "":
		return "0"
	case integer == "" && isNegative:
		return "-0." + fraction
	case integer == "":
		return "0." + fraction
	case fraction == "":
		return text[:len(text)-len(digits)+len(integer)]
	}
	return text[:len(text)-len(digits)+len(integer)+len(".")+len(fraction)]
}

func areDigits(text string) bool {
	for i := range len(text) {
		if text[i]-'0' > 9 {
			return false
		}
	}
	return true
}

// DecodeText returns text as UTF-8. Invalid UTF-8 is decoded as Windows-1252.
func DecodeText(text string) string {
	if utf8.ValidString(text) {
		return text
	}
	decoded, err := charmap.Windows1252.NewDecoder().String(text)
	if err != nil { // Unreachable: every byte decodes.
		return strings.ToValidUTF8(text, "\ufffd")
	}
	return decoded
}
