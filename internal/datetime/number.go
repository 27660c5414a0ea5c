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
	digits, points := 0, 0
	for i := range len(text) {
		switch c := text[i]; {
		case c >= '0' && c <= '9':
			digits++
		case c == '.' && points == 0 && digits > 0:
			points++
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
	whole, fraction, _ := strings.Cut(text, ".")
	if order == Unix {
		return sinceEpoch(text)
	}
	isWhole := strings.Trim(fraction, "0") == "" && whole[0] != '-'
	if isWhole {
		if t, ok := parseDigits(whole, order); ok {
			return t, nil
		}
	}
	if order != Plain {
		return Time{}, errNotTime(text)
	}
	switch n := len(whole); {
	case n == 8 && isWhole && hasModernYear(whole): // an invalid YYYYMMDD date, or YYMMDDhh in 2019 or 2020
		return Time{}, errNotTime(text)
	case n == 10 && whole >= ambiguousSeconds:
		if _, ok := parseDigits(whole, YMDH); ok {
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
	form := ""
	switch n := len(digits); order {
	case Plain:
		switch {
		case hasModernYear(digits) && (n == 8 || n == 12 || n == 14):
			form = "YYYYMMDDhhmmss"[:n]
		case n == 8:
			form = "YYMMDDhh"
		}
	case YMDH:
		form = map[int]string{7: "YMMDDhh", 8: "YYMMDDhh", 10: "YYYYMMDDhh"}[n]
	case YMD:
		form = map[int]string{5: "YMMDD", 6: "YYMMDD", 8: "YYYYMMDD", 12: "YYYYMMDDhhmm", 14: "YYYYMMDDhhmmss"}[n]
	case DMY: // Numeric columns drop the leading zero.
		form = map[int]string{5: "DMMYY", 6: "DDMMYY", 7: "DMMYYYY", 8: "DDMMYYYY"}[n]
	case MDY:
		form = map[int]string{5: "MDDYY", 6: "MMDDYY", 7: "MDDYYYY", 8: "MMDDYYYY"}[n]
	}
	if form == "" {
		return Time{}, false
	}
	var p parts
	for i := range len(form) {
		part := &p.year
		switch form[i] {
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
	if !strings.Contains(form, "YYYY") {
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
	for _, smaller := range []time.Duration{time.Millisecond, time.Microsecond, time.Nanosecond} {
		const beyond = 100_000_000_000 // seconds: the year 5138
		if limit := beyond * float64(time.Second/unit); math.Abs(float64(n)) >= limit {
			unit = smaller
		}
	}
	perSecond := int64(time.Second / unit)
	at := time.Unix(n/perSecond, n%perSecond*int64(unit)).UTC()
	if whole[0] == '-' && strings.Trim(fraction, "0") != "" {
		at = at.Add(-1) // A negative fraction belongs to the previous second.
	}
	return Time{at, true}, nil
}
