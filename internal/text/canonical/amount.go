package canonical

import (
	"strings"
	"unicode/utf8"
)

// Amount returns the number in a currency amount or a percentage, or "" if there is none. model.Amount lists the notations.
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
		if first, size := utf8.DecodeRuneInString(text); currency == 0 && isCurrency(first) {
			currency, text = first, strings.TrimSpace(text[size:])
		}
	}
	if last, size := utf8.DecodeLastRuneInString(text); currency == 0 && isCurrency(last) {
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
	separator := text[pos : pos+1]
	integer := text[:pos]
	fraction := text[pos+1:]
	other := map[string]string{".": ",", ",": "."}[separator]
	switch {
	case strings.Contains(integer, separator): // 1,234,567
		return onlyDigits(joinDigitGroups(text, separator))
	case strings.Contains(integer, other): // 1,234.5
		integer = joinDigitGroups(integer, other)
		if integer == "" {
			return ""
		}
	case len(fraction) == 3 && len(integer) < 4 && !strings.HasPrefix(integer, "0") && integer != "": // 1,234
		if separator == "." || commaAmbiguous {
			return ""
		}
		return onlyDigits(integer + fraction)
	}
	if onlyDigits(fraction) == "" || (integer != "" && onlyDigits(integer) == "") {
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
	if strings.Trim(text, "0123456789") != "" {
		return ""
	}
	return text
}
