package datetime

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// isNumber reports whether text is a plain decimal number.
func isNumber(text string) bool {
	text = strings.TrimPrefix(text, "-")
	digits, dots := 0, 0
	for i := range len(text) {
		switch c := text[i]; {
		case c >= '0' && c <= '9':
			digits++
		case c == '.' && dots == 0 && digits > 0:
			dots++
		default:
			return false
		}
	}
	return digits > 0
}

// Numbers from firstSeconds (in 1973) upward are read as Unix timestamps. From ambiguousSeconds (in 2030) upward, they
// also look like 2006010215.
const (
	firstSeconds     = 100_000_000
	ambiguousSeconds = "1900000000"
)

// parseNumber parses a time that has no separators.
func parseNumber(text string, order Order) (Time, error) {
	intPart, fraction, _ := strings.Cut(text, ".")
	if order == Unix {
		return sinceEpoch(text)
	}
	isWhole := strings.Trim(fraction, "0") == "" && intPart[0] != '-'
	if isWhole {
		if t, ok := parseDigits(intPart, order); ok {
			return t, nil
		}
	}
	if order != Plain {
		return Time{}, errNotTime(text)
	}
	switch n := len(intPart); {
	case n == 8 && isWhole && hasModernYear(intPart): // an invalid YYYYMMDD date, or YYMMDDhh in 2019 or 2020
		return Time{}, errNotTime(text)
	case n == 10 && intPart >= ambiguousSeconds:
		if _, ok := parseDigits(intPart, YMDH); ok {
			return Time{}, &OrderError{text, []Order{YMDH, Unix}}
		}
		return Time{}, errNotTime(text)
	case n == 9 || n == 10 || n == 12 || n == 13 || n == 15 || n == 16 || n == 18 || n == 19:
		if t, err := sinceEpoch(text); err == nil && t.at.Unix() >= firstSeconds {
			return t, nil
		}
	}
	return Time{}, errNotTime(text)
}

// hasModernYear reports whether digits starts with a year from 1900 to 2099.
func hasModernYear(digits string) bool {
	return strings.HasPrefix(digits, "19") || strings.HasPrefix(digits, "20")
}

// parseDigits parses a date and an optional time of day without separators.
func parseDigits(digits string, order Order) (Time, bool) {
	layout := ""
	n := len(digits)
	switch order {
	case Plain:
		switch {
		case hasModernYear(digits) && (n == 8 || n == 12 || n == 14):
			layout = "YYYYMMDDhhmmss"[:n]
		case n == 8:
			layout = "YYMMDDhh"
		}
	case YMDH:
		layout = map[int]string{7: "YMMDDhh", 8: "YYMMDDhh", 10: "YYYYMMDDhh"}[n]
	case YMD:
		layout = map[int]string{5: "YMMDD", 6: "YYMMDD", 8: "YYYYMMDD", 12: "YYYYMMDDhhmm", 14: "YYYYMMDDhhmmss"}[n]
	case DMY: // Numeric columns drop the leading zero.
		layout = map[int]string{5: "DMMYY", 6: "DDMMYY", 7: "DMMYYYY", 8: "DDMMYYYY"}[n]
	case MDY:
		layout = map[int]string{5: "MDDYY", 6: "MMDDYY", 7: "MDDYYYY", 8: "MMDDYYYY"}[n]
	}
	if layout == "" {
		return Time{}, false
	}
	var p parts
	for i := range len(layout) {
		part := &p.year
		switch layout[i] {
		case 'M':
			part = &p.month
		case 'D':
			part = &p.day
		case 'h':
			part = &p.hour
		case 'm':
			part = &p.minute
		case 's':
			part = &p.second
		}
		*part = 10**part + int(digits[i]-'0')
	}
	if !strings.Contains(layout, "YYYY") {
		p.year = fullYear(p.year)
	}
	return p.time()
}

// fullYear expands a two-digit year by the POSIX rule.
func fullYear(year int) int {
	if year < 69 {
		return 2000 + year
	}
	return 1900 + year
}

// sinceEpoch parses a Unix timestamp. It infers the unit, from seconds to nanoseconds, from the magnitude.
func sinceEpoch(text string) (Time, error) {
	whole, fraction, _ := strings.Cut(text, ".")
	n, err := strconv.ParseInt(whole, 10, 64)
	if err != nil {
		return Time{}, errNotTime(text)
	}
	unit := time.Second
	for _, finerUnit := range []time.Duration{time.Millisecond, time.Microsecond, time.Nanosecond} {
		const maxSeconds = 100_000_000_000 // seconds: the year 5138
		if limit := maxSeconds * float64(time.Second/unit); math.Abs(float64(n)) >= limit {
			unit = finerUnit
		}
	}
	perSecond := int64(time.Second / unit)
	t := time.Unix(n/perSecond, n%perSecond*int64(unit)).UTC()
	if whole[0] == '-' && strings.Trim(fraction, "0") != "" {
		t = t.Add(-1) // A negative fraction belongs to the previous second.
	}
	return Time{at: t, isInstant: true}, nil
}
