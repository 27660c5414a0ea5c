package datetime

import (
	"slices"
	"strings"
	"time"
)

// scanner splits a string into the components of a time.
type scanner struct {
	rest         string
	parts        parts
	fields       [3]dateField // numeric date fields in input order
	numFields    int          // number of fields read
	hasMonthName bool         // the month is given by name
	hasClock     bool
}

// dateField is a numeric date field: its value, its digit count and the preceding separator.
type dateField struct {
	value, digits int
	separator     byte
}

// parseText parses a time with separators.
func parseText(text string, order Order) (Time, error) {
	s := scanner{rest: text}
	if !s.scan() {
		return Time{}, errNotTime(text)
	}
	orders := s.orders()
	if len(orders) == 1 {
		order = orders[0]
	} else if order == Plain || order == Unix {
		orders = slices.DeleteFunc(orders, func(o Order) bool { _, ok := s.date(o); return !ok })
		if len(orders) > 0 {
			return Time{}, &OrderError{text, orders}
		}
	}
	if slices.Contains(orders, order) {
		if t, ok := s.date(order); ok {
			return t, nil
		}
	}
	return Time{}, errNotTime(text)
}

// scan consumes the remaining input and reports whether it is valid.
func (s *scanner) scan() bool {
	for s.rest != "" {
		if !s.next() {
			return false
		}
	}
	return true
}

// next consumes one token. It returns false if the token cannot be part of a time.
func (s *scanner) next() bool {
	c := s.rest[0]
	switch {
	case c >= '0' && c <= '9':
		return s.scanClock() || s.scanNumber(0)
	case (c == '-' || c == '/' || c == '.') && s.numFields > 0 && !s.hasClock:
		s.rest = s.rest[1:]
		return s.scanNumber(c) || s.scanWord(c)
	case (c == '+' || c == '-') && s.hasClock:
		return s.scanOffset()
	case c == ' ' || c == ',':
		s.rest = s.rest[1:]
		return true
	case c == ':' && s.hasMonthName && !s.hasClock: // as in 02/Jan/2006:15:04:05
		s.rest = s.rest[1:]
		return s.scanClock()
	case c == 'T' && s.numFields == 3 && !s.hasClock:
		s.rest = s.rest[1:]
		return s.scanClock()
	}
	return s.scanWord(0)
}

// digits consumes a run of at most limit digits. It returns a count of 0 if there are none or too many.
func (s *scanner) digits(limit int) (value, digits int) {
	for digits < len(s.rest) && s.rest[digits] >= '0' && s.rest[digits] <= '9' {
		if digits == limit {
			return 0, 0
		}
		value = 10*value + int(s.rest[digits]-'0')
		digits++
	}
	s.rest = s.rest[digits:]
	return value, digits
}

// scanNumber consumes a numeric date field.
func (s *scanner) scanNumber(separator byte) bool {
	value, digits := s.digits(4)
	if digits == 0 || digits == 3 || s.numFields == 3 {
		return false
	}
	s.fields[s.numFields] = dateField{value, digits, separator}
	s.numFields++
	return true
}

// scanClock consumes a time of day: 15:04, 15:04:05 or 15:04:05.678.
func (s *scanner) scanClock() bool {
	colon := strings.IndexByte(s.rest, ':')
	if s.hasClock || colon < 1 || colon > 2 {
		return false
	}
	saved := s.rest
	var digits int
	if s.parts.hour, digits = s.digits(2); digits != colon {
		s.rest = saved
		return false
	}
	s.rest = s.rest[1:]
	if s.parts.minute, digits = s.digits(2); digits != 2 {
		return false
	}
	s.hasClock = true
	if !strings.HasPrefix(s.rest, ":") {
		return true
	}
	s.rest = s.rest[1:]
	if s.parts.second, digits = s.digits(2); digits != 2 {
		return false
	}
	return s.skipFraction()
}

// skipFraction skips fractional seconds, if any.
func (s *scanner) skipFraction() bool {
	if s.rest == "" || (s.rest[0] != '.' && s.rest[0] != ',') {
		return true
	}
	s.rest = s.rest[1:]
	_, digits := s.digits(9)
	return digits > 0
}

// scanOffset consumes +09:00, +0900 or +09.
func (s *scanner) scanOffset() bool {
	sign := 1
	if s.rest[0] == '-' {
		sign = -1
	}
	s.rest = s.rest[1:]
	value, digits := s.digits(4)
	hours, minutes := value, 0
	switch {
	case digits == 4:
		hours, minutes = value/100, value%100
	case digits != 2:
		return false
	case strings.HasPrefix(s.rest, ":"):
		s.rest = s.rest[1:]
		if minutes, digits = s.digits(2); digits != 2 {
			return false
		}
	}
	s.parts.offset = sign * (hours*60 + minutes) * 60
	return hours < 24 && minutes < 60 && s.markOffset()
}

// markOffset records that the offset is known, and returns false if it was already set.
func (s *scanner) markOffset() bool {
	isFirst := !s.parts.hasOffset
	s.parts.hasOffset = true
	return isFirst
}

// scanWord consumes a month name, a weekday name (which is ignored), a zone name, AM or PM.
func (s *scanner) scanWord(separator byte) bool {
	end := 0
	for end < len(s.rest) && (s.rest[end]|0x20 >= 'a' && s.rest[end]|0x20 <= 'z') {
		end++
	}
	word := s.rest[:end]
	s.rest = s.rest[end:]
	switch upper := strings.ToUpper(word); upper {
	case "":
		return false
	case "Z", "UTC", "GMT":
		if s.rest != "" && (s.rest[0] == '+' || s.rest[0] == '-') {
			return s.hasClock // The offset follows.
		}
		return s.hasClock && s.markOffset()
	case "AM", "PM":
		return s.applyMeridiem(upper == "PM")
	}
	for month := time.January; month <= time.December; month++ {
		if !s.hasMonthName && (isName(word, month.String()) || (month == time.September && strings.EqualFold(word, "sept"))) {
			s.hasMonthName, s.parts.month = true, int(month)
			s.rest = strings.TrimPrefix(s.rest, ".") // Jan. 2
			return true
		}
	}
	for day := time.Sunday; day <= time.Saturday; day++ {
		if isName(word, day.String()) {
			return separator == 0
		}
	}
	return false
}

// isName reports whether word is name or its three-letter abbreviation.
func isName(word, name string) bool {
	return strings.EqualFold(word, name) || strings.EqualFold(word, name[:3])
}

// applyMeridiem converts a 12-hour time to 24 hours.
func (s *scanner) applyMeridiem(isPM bool) bool {
	if !s.hasClock || s.parts.hour < 1 || s.parts.hour > 12 {
		return false
	}
	s.parts.hour %= 12
	if isPM {
		s.parts.hour += 12
	}
	return true
}

// orders returns the date orders that the format allows. If there are several, the string is ambiguous even if it is
// valid in only one of them, because other values in its column may be valid in two.
func (s *scanner) orders() []Order {
	n := s.fields[:s.numFields]
	switch {
	case s.hasMonthName && len(n) == 2 && n[0].digits != n[1].digits && max(n[0].digits, n[1].digits) == 4:
		if n[0].digits == 4 {
			return []Order{YMD}
		}
		return []Order{DMY}
	case s.hasMonthName && len(n) == 2 && max(n[0].digits, n[1].digits) <= 2:
		return []Order{DMY, YMD}
	case s.hasMonthName || len(n) != 3 || n[1].separator == 0 || n[1].separator != n[2].separator || n[1].digits > 2:
		return nil
	case n[0].digits == 4 && n[2].digits <= 2:
		return []Order{YMD}
	case n[0].digits == 4:
		return nil
	case n[2].digits == 4 || n[2].separator == '.':
		return []Order{DMY, MDY}
	}
	return []Order{DMY, MDY, YMD}
}

// date returns the time that results from reading the date fields in the given order.
func (s *scanner) date(order Order) (Time, bool) {
	p, n := s.parts, s.fields[:s.numFields]
	year := n[len(n)-1]
	switch {
	case order == YMD:
		year, p.day = n[0], n[len(n)-1].value
		if !s.hasMonthName {
			p.month = n[1].value
		}
	case s.hasMonthName:
		p.day = n[0].value
	case order == DMY:
		p.day, p.month = n[0].value, n[1].value
	default:
		p.month, p.day = n[0].value, n[1].value
	}
	p.year = year.value
	if year.digits == 2 {
		p.year = fullYear(year.value)
	}
	if year.digits == 1 { // 1.2.3 is a version.
		return Time{}, false
	}
	return p.time()
}
