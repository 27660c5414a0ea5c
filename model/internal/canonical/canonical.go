package model

import (
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/unicode/norm"
)

// PlainValue returns the canonical form of a value. Category keys and class labels derive from it, so that 7 and 7.0
// are equal regardless of which program wrote them:
//
//	7  7.0  7.00  7.                  become 7; digits are compared as text, at any length
//	.5  0.5  0.50                     become 0.5
//	0  -0  0.0  false  False  FALSE   become 0
//	1  1.0  true  True  TRUE          become 1
//
// A number is an optional minus sign, digits and at most one point. All other strings stay distinct: 01, +7, 7e0,
// 1,000, yes. Surrounding spaces are trimmed, Unicode is normalized to NFC, and invalid UTF-8 is decoded by DecodeText.
func PlainValue(text string) string { return plainValue(strings.TrimSpace(text)) }

// plainValue is PlainValue for a trimmed string.
func plainValue(text string) string {
	if isCommon(text) {
		return text
	}
	if !isASCII(text) {
		text = norm.NFC.String(strings.TrimSpace(DecodeText(text)))
	}
	switch text {
	case "true", "True", "TRUE":
		return "1"
	case "false", "False", "FALSE":
		return "0"
	}
	return plainNumber(text)
}

// isPlain reports whether text is non-empty and certainly equal to its PlainValue.
func isPlain(text string) bool {
	return text != "" && text[0] > ' ' && text[len(text)-1] > ' ' && isCommon(text)
}

// isCommon is the fast path of plainValue. It returns true only if text is ASCII, has no point, and is neither a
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

// load32 and eightBytes each compile to a single load.
func load32(s string) uint32 {
	return uint32(s[0]) | uint32(s[1])<<8 | uint32(s[2])<<16 | uint32(s[3])<<24
}

func load64(s string) uint64 {
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 | uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

func isASCII(text string) bool {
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
	if len(integer)+len(fraction) == 0 || !areDigits(integer) || !areDigits(fraction) || len(integer) > 1 && integer[0] == '0' {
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

// DecodeText returns text as UTF-8. Invalid UTF-8 is decoded as Windows-1252, which spreadsheets on Windows write in
// Western Europe and the Americas. Natural text in that encoding is practically never valid UTF-8.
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
