package model

import (
	"regexp"
	"strings"

	"github.com/weir-ml/weir/internal/text/canonical"
)

// Amount extracts the number from a currency amount such as $1,000.50, 12,50 € or ($5), or from a percentage (12.5 %
// yields 12.5), in a form that package strconv parses. It returns "" if text is neither, or is ambiguous: €1.234 can
// mean 1.234 or 1234.
func Amount(text string) string { return canonical.Amount(text) }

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
