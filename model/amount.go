package model

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Amount extracts the number from a currency amount such as $1,000.50, 12,50 € or ($5), or from a percentage (12.5 %
// yields 12.5), in a form that package strconv parses. It returns "" if text is neither, or is ambiguous: €1.234 can
// mean 1.234 or 1234.
func Amount(text string) string {
	text = strings.TrimSpace(text)
	if percent, ok := strings.CutSuffix(text, "%"); ok {
		percent = strings.TrimSpace(percent)
		if digits := strings.Replace(strings.TrimPrefix(percent, "-"), ".", "", 1); onlyDigits(digits) != "" { // At most one point and one minus sign.
			return percent
		}
		return ""
	}
	minus := ""
	if inner, ok := strings.CutPrefix(text, "("); ok && strings.HasSuffix(inner, ")") { // accounting notation for a negative amount
		minus, text = "-", strings.TrimSpace(inner[:len(inner)-1])
	}
	var currency rune
	for range 2 { // -$5 and $-5
		if rest, ok := strings.CutPrefix(text, "-"); ok && minus == "" {
			minus, text = "-", rest
		}
		if first, size := utf8.DecodeRuneInString(text); currency == 0 && unicode.Is(unicode.Sc, first) {
			currency, text = first, strings.TrimSpace(text[size:])
		}
	}
	if last, size := utf8.DecodeLastRuneInString(text); currency == 0 && unicode.Is(unicode.Sc, last) {
		currency, text = last, strings.TrimSpace(text[:len(text)-size])
	}
	if currency == 0 || text == "" {
		return ""
	}
	if number := withoutThousands(text, currency == '€'); number != "" {
		return minus + number
	}
	return ""
}

// withoutThousands returns a number with a decimal point and no thousands separators, or "" if text is not a number or
// is ambiguous. commaAmbiguous reports that 1,234 has two readings in this currency.
func withoutThousands(text string, commaAmbiguous bool) string {
	pos := strings.LastIndexAny(text, ".,")
	if pos < 0 {
		return onlyDigits(text)
	}
	separator, integer, fraction := text[pos:pos+1], text[:pos], text[pos+1:]
	other := map[string]string{".": ",", ",": "."}[separator]
	switch {
	case strings.Contains(integer, separator): // 1,234,567
		return onlyDigits(joinDigitGroups(text, separator))
	case strings.Contains(integer, other): // 1,234.5
		if integer = joinDigitGroups(integer, other); integer == "" {
			return ""
		}
	case len(fraction) == 3 && len(integer) < 4 && !strings.HasPrefix(integer, "0") && integer != "": // 1,234
		if separator == "." || commaAmbiguous {
			return ""
		}
		return onlyDigits(integer + fraction)
	}
	if onlyDigits(fraction) == "" || integer != "" && onlyDigits(integer) == "" {
		return ""
	}
	return integer + "." + fraction
}

// joinDigitGroups removes thousands separators, or returns "" if a group has the wrong length. It accepts Indian
// grouping, in which only the last group has three digits.
func joinDigitGroups(text, separator string) string {
	groups := strings.Split(text, separator)
	for i, group := range groups[1:] {
		isLast := i == len(groups)-2
		if len(group) != 3 && (isLast || len(group) != 2) {
			return ""
		}
	}
	if n := len(groups[0]); n == 0 || n > 3 {
		return ""
	}
	return strings.Join(groups, "")
}

func onlyDigits(text string) string {
	if !IsDigits(text) {
		return ""
	}
	return text
}

// IsDigits reports whether text is non-empty and contains only ASCII digits.
func IsDigits(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// commaNumber matches localized numbers that contain a comma, such as 1.234,5 or 1,234.5 or 12,5 %.
var commaNumber = regexp.MustCompile(`^[-+]?[0-9][0-9.]*,[0-9.,]*(\s*%)?$`)

// NumberAdvice returns a hint on how to rewrite a localized number such as 1,234. It returns "" for any other string.
func NumberAdvice(text string) string {
	if !commaNumber.MatchString(text) {
		return ""
	}
	return "use a decimal point and no thousands separators, as in 1234.5"
}

// BooleanAsInteger converts true and false, in any case, to 1 and 0. It returns other strings unchanged. Use it where a
// number is required, never to decide whether a column is numeric.
func BooleanAsInteger(text string) string {
	switch word := strings.TrimSpace(text); {
	case strings.EqualFold(word, "false"):
		return "0"
	case strings.EqualFold(word, "true"):
		return "1"
	}
	return text
}
