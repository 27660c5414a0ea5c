package datetime

import (
	"slices"
	"strings"
	"time"
)

// scanner takes a text apart into the parts of a time.
type scanner struct {
	rest    string
	parts   parts
	dated   [3]number // the numbers of the date, as they come
	numbers int       // how many there are
	named   bool      // The month is named.
	clocked bool
}

// number is one of a date: its value, its digits, and what stands before it.
type number struct {
	value, digits int
	separator     byte
}

// parseText reads a time with separators.
func parseText(text string, order Order) (Time, error) {
	s := scanner{rest: text}
	if !s.scan() {
		return Time{}, errNoTime(text)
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
	return Time{}, errNoTime(text)
}

// scan reads the rest of the text.
func (s *scanner) scan() bool {
	for s.rest != "" {
		if !s.next() {
			return false
		}
	}
	return true
}

// next reads what comes next. It returns false for what no time has.
func (s *scanner) next() bool {
	c := s.rest[0]
	switch {
	case c >= '0' && c <= '9':
		return s.clock() || s.number(0)
	case (c == '-' || c == '/' || c == '.') && s.numbers > 0 && !s.clocked:
		s.rest = s.rest[1:]
		return s.number(c) || s.word(c)
	case (c == '+' || c == '-') && s.clocked:
		return s.offset()
	case c == ' ' || c == ',':
		s.rest = s.rest[1:]
		return true
	case c == ':' && s.named && !s.clocked: // as in 02/Jan/2006:15:04:05
		s.rest = s.rest[1:]
		return s.clock()
	case c == 'T' && s.numbers == 3 && !s.clocked:
		s.rest = s.rest[1:]
		return s.clock()
	}
	return s.word(0)
}

// digits reads a number of one or more digits.
func (s *scanner) digits(most int) (value, digits int) {
	for digits < len(s.rest) && s.rest[digits] >= '0' && s.rest[digits] <= '9' {
		if digits == most {
			return 0, 0
		}
		value = 10*value + int(s.rest[digits]-'0')
		digits++
	}
	s.rest = s.rest[digits:]
	return value, digits
}

// number reads one of a date.
func (s *scanner) number(separator byte) bool {
	value, digits := s.digits(4)
	if digits == 0 || digits == 3 || s.numbers == 3 {
		return false
	}
	s.dated[s.numbers] = number{value, digits, separator}
	s.numbers++
	return true
}

// clock reads 15:04, 15:04:05 or 15:04:05.678.
func (s *scanner) clock() bool {
	colon := strings.IndexByte(s.rest, ':')
	if s.clocked || colon < 1 || colon > 2 {
		return false
	}
	before := s.rest
	var digits int
	if s.parts.hour, digits = s.digits(2); digits != colon {
		s.rest = before
		return false
	}
	s.rest = s.rest[1:]
	if s.parts.minute, digits = s.digits(2); digits != 2 {
		return false
	}
	s.clocked = true
	if !strings.HasPrefix(s.rest, ":") {
		return true
	}
	s.rest = s.rest[1:]
	if s.parts.second, digits = s.digits(2); digits != 2 {
		return false
	}
	return s.fraction()
}

// fraction passes over that of a second, if there is one.
func (s *scanner) fraction() bool {
	if s.rest == "" || s.rest[0] != '.' && s.rest[0] != ',' {
		return true
	}
	s.rest = s.rest[1:]
	_, digits := s.digits(9)
	return digits > 0
}

// offset reads +09:00, +0900 or +09.
func (s *scanner) offset() bool {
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
	return hours < 24 && minutes < 60 && s.zone()
}

// zone notes that the offset is known, which must come once. An offset may follow UTC or GMT.
func (s *scanner) zone() bool {
	first := !s.parts.hasOffset
	s.parts.hasOffset = true
	return first
}

// word reads the name of a month, and passes over that of a weekday.
func (s *scanner) word(separator byte) bool {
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
			return s.clocked // The offset follows.
		}
		return s.clocked && s.zone()
	case "AM", "PM":
		return s.half(upper == "PM")
	}
	for month := time.January; month <= time.December; month++ {
		if !s.named && (isName(word, month.String()) || month == time.September && strings.EqualFold(word, "sept")) {
			s.named, s.parts.month = true, int(month)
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

// isName reports whether a word is a name, or its first three letters.
func isName(word, name string) bool {
	return strings.EqualFold(word, name) || strings.EqualFold(word, name[:3])
}

// half reads which half of the day a clock with twelve hours means.
func (s *scanner) half(second bool) bool {
	if !s.clocked || s.parts.hour < 1 || s.parts.hour > 12 {
		return false
	}
	if s.parts.hour %= 12; second {
		s.parts.hour += 12
	}
	return true
}

// orders returns those in which the numbers of the date may come. If there are several, a single text does not tell, even if it is a
// time in one of them alone: others of its column may be in two.
func (s *scanner) orders() []Order {
	n := s.dated[:s.numbers]
	switch {
	case s.named && len(n) == 2 && n[0].digits != n[1].digits && max(n[0].digits, n[1].digits) == 4:
		if n[0].digits == 4 {
			return []Order{YMD}
		}
		return []Order{DMY}
	case s.named && len(n) == 2 && max(n[0].digits, n[1].digits) <= 2:
		return []Order{DMY, YMD}
	case s.named || len(n) != 3 || n[1].separator == 0 || n[1].separator != n[2].separator || n[1].digits > 2:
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

// date returns the time if the numbers of its date come in an order.
func (s *scanner) date(order Order) (Time, bool) {
	p, n := s.parts, s.dated[:s.numbers]
	year := n[len(n)-1]
	switch {
	case order == YMD:
		year, p.day = n[0], n[len(n)-1].value
		if !s.named {
			p.month = n[1].value
		}
	case s.named:
		p.day = n[0].value
	case order == DMY:
		p.day, p.month = n[0].value, n[1].value
	default:
		p.month, p.day = n[0].value, n[1].value
	}
	if p.year = year.value; year.digits == 2 {
		p.year = fullYear(year.value)
	}
	if year.digits == 1 { // 1.2.3 is a version.
		return Time{}, false
	}
	return p.time()
}
