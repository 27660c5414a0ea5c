package sqlquery

import (
	"bytes"
	"strings"
	"time"
)

// SQLite has no type for dates and times. They are strings in the form that its own functions return: 2006-01-02 and
// 2006-01-02 15:04:05, with a fraction if there is one, and in UTC for an instant. Such strings sort in time order.
// Other spellings, which literals and string columns can have, are compared through timeCollation (SQ3).
const (
	timeLayout    = "2006-01-02 15:04:05.999999999"
	timeCollation = "chronological"
)

// moment is a parsed date or time.
type moment struct {
	at        time.Time // in UTC
	hasClock  bool
	isInstant bool
	offset    int // seconds east of UTC, as written
}

// String returns the form in which the database stores the moment.
func (m moment) String() string {
	if !m.hasClock {
		return m.at.Format(time.DateOnly)
	}
	return m.at.Format(timeLayout)
}

// parseMoment parses an ISO 8601 date, optionally followed by a T or a space, a time of day and an offset. Unlike
// datetime.Parse, it keeps fractions of a second, and accepts nothing that could be meant as something else.
func parseMoment(text string) (m moment, ok bool) {
	if !matches(text, "0000-00-00") {
		return m, false
	}
	year := digits(text[:4])
	month := digits(text[5:7])
	day := digits(text[8:10])
	m.at = time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC)
	if month < 1 || month > 12 || m.at.Day() != day {
		return m, false
	}
	rest := text[len(time.DateOnly):]
	if rest == "" {
		return m, true
	}
	if !matches(rest, " 00:00") && !matches(rest, "T00:00") {
		return m, false
	}
	hour := digits(rest[1:3])
	minute := digits(rest[4:6])
	second := 0
	nanosecond := 0
	rest = rest[6:]
	if matches(rest, ":00") {
		second, rest = digits(rest[1:3]), rest[3:]
		if matches(rest, ".0") {
			rest = rest[1:]
			for unit := int(1e8); unit > 0 && matches(rest, "0"); unit, rest = unit/10, rest[1:] {
				nanosecond += unit * digits(rest[:1])
			}
		}
	}
	m.hasClock, m.isInstant = true, rest != ""
	if m.offset, ok = parseOffset(rest); !ok || hour > 23 || minute > 59 || second > 59 {
		return m, false
	}
	m.at = m.at.Add(time.Duration(hour*3600+minute*60+second-m.offset)*time.Second + time.Duration(nanosecond))
	return m, m.at.Year() >= 0 && m.at.Year() <= 9999
}

// parseOffset parses Z, UTC, +01, +0100, +01:00 or nothing.
func parseOffset(text string) (seconds int, ok bool) {
	if text == "" {
		return 0, true
	}
	text = strings.TrimPrefix(text, " ")
	if text == "Z" || text == "UTC" {
		return 0, true
	}
	for _, layout := range []string{"00", "0000", "00:00"} {
		if len(text) != 1+len(layout) || (text[0] != '+' && text[0] != '-') || !matches(text[1:], layout) {
			continue
		}
		hours := digits(text[1:3])
		minutes := digits(strings.TrimPrefix(text[3:], ":"))
		seconds = hours*3600 + minutes*60
		if text[0] == '-' {
			seconds = -seconds
		}
		return seconds, hours < 24 && minutes < 60
	}
	return 0, false
}

// matches reports whether text starts with layout, in which 0 stands for any digit.
func matches[T string | []byte](text T, layout string) bool {
	if len(text) < len(layout) {
		return false
	}
	for i := range len(layout) {
		if text[i] != layout[i] && (layout[i] != '0' || !isDigit(text[i])) {
			return false
		}
	}
	return true
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func digits(text string) (n int) {
	for i := range len(text) {
		n = 10*n + int(text[i]-'0')
	}
	return n
}

// compareTimes is timeCollation. It compares a key of each string, so it is a total order for all strings, as an index
// requires. Strings that are not times keep their usual order.
func compareTimes(a, b []byte) int { return bytes.Compare(timeKey(a), timeKey(b)) }

// timeKey returns the stored form of a time, without the time of day at midnight, or any other string unchanged.
func timeKey(text []byte) []byte {
	const seconds = len(time.DateTime)
	if len(text) <= len(time.DateOnly) {
		return text
	}
	// Sorting calls this n log n times, mostly with stored values, so those are not parsed.
	isStored := len(text) >= seconds && text[10] == ' ' && text[16] == ':'
	if isStored && len(text) > seconds {
		isStored = text[seconds] == '.' && text[len(text)-1] != '0'
		for _, c := range text[seconds+1:] {
			isStored = isStored && isDigit(c)
		}
	}
	if !isStored {
		m, ok := parseMoment(string(text))
		if !ok {
			return text
		}
		text = m.at.AppendFormat(nil, timeLayout)
	}
	if len(text) == seconds {
		return bytes.TrimSuffix(text, []byte(" 00:00:00"))
	}
	return text
}
