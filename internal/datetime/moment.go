// Package datetime parses dates and times in common formats. There is one function for all: files of every format,
// requests and commands. Start with Parse.
//
// A text with an offset or a Z, and a number of seconds since 1970, name an instant: what a clock shows then depends on the zone in
// which it hangs. A text without an offset is what a clock has shown somewhere, and stays so in every zone. Zones come with the
// program, so that an instant has one hour on every machine.
package datetime

import (
	"fmt"
	"time"
)

// Time is an instant, or what a clock has shown.
type Time struct {
	at        time.Time // in UTC
	isInstant bool
}

// Instant returns the time of an instant.
func Instant(at time.Time) Time { return Time{at.UTC(), true} }

// Clock returns the time that a clock has shown which hangs where at is.
func Clock(at time.Time) Time {
	_, offset := at.Zone()
	return Time{at.Add(time.Duration(offset) * time.Second).UTC(), false}
}

// IsInstant reports whether the time is an instant, as opposed to a clock time without a zone.
func (t Time) IsInstant() bool { return t.isInstant }

// In returns what a clock shows in a zone.
func (t Time) In(zone *time.Location) time.Time {
	if t.isInstant {
		return t.at.In(zone)
	}
	return t.at
}

// Order says in which order a text has the parts of a time, where the text alone does not tell.
type Order string

// The orders that there are. Years of two digits belong to 1969 … 2068.
const (
	Plain Order = ""     // nothing is said: only what can be read in one way is a time
	DMY   Order = "DMY"  // 5.1.2023, 05/01/23
	MDY   Order = "MDY"  // 1/5/2023, 01/05/23
	YMD   Order = "YMD"  // 23-01-05, 230105
	YMDH  Order = "YMDH" // 23010521 and 2023010521, whose last digits are the hour
	Unix  Order = "unix" // a number of seconds, milliseconds, microseconds or nanoseconds since 1970; its size tells which
)

// Orders lists those that can be named.
var Orders = []Order{DMY, MDY, YMD, YMDH, Unix}

// OrderError says that a text is a time, but that the order of its parts must be told.
type OrderError struct {
	Text   string
	Orders []Order // in which it can be read
}

func (e *OrderError) Error() string {
	first, last := e.Orders[0], e.Orders[len(e.Orders)-1]
	if first == last {
		return fmt.Sprintf("%.40q is %s in the date order %s; specify the order after the column, as in month(column, %s)", e.Text, e.as(first), first, first)
	}
	return fmt.Sprintf("%.40q is ambiguous: it can be %s or %s; specify %s or %s after the column, as in month(column, %s)",
		e.Text, e.as(first), e.as(last), first, last, first)
}

// as returns what the text is in an order, for people.
func (e *OrderError) as(order Order) string {
	t, err := Parse(e.Text, order)
	if err != nil {
		return string(order) // It can be read, or it would not be listed.
	}
	if order == YMDH || order == Unix {
		return t.at.Format("2 January 2006 15:04")
	}
	return t.at.Format("2 January 2006")
}

func errNoTime(text string) error {
	return fmt.Errorf("%.40q is not a time, such as 2006-01-02 15:04", text)
}

// Parse reads a time:
//
//	2006-01-02, 2006/1/2, 2006.01.02      with a T or a space and a clock behind it, or without
//	15:04, 15:04:05.123, 3:04 PM          clocks
//	Z, UTC, +09:00, +0900, +09            offsets, also after a space
//	Jan 2, 2006; 2 January 2006           and what logs and mails have: Mon, 02 Jan 2006 15:04:05 GMT
//	20060102, 20060102150405              without separators; 26010215 is an hour of 2026
//	1136214245, 1136214245000             seconds, milliseconds … since 1970
//
// Where day and month could change places, order decides; without one the error is an OrderError.
func Parse(text string, order Order) (Time, error) {
	if p, ok := usual(text); ok {
		if t, ok := p.time(); ok {
			return t, nil
		}
		return Time{}, errNoTime(text)
	}
	if isNumber(text) {
		return parseNumber(text, order)
	}
	return parseText(text, order)
}

// usual reads the forms "2006-01-02 15:04" and "2006-01-02T15:04:05", with or without an offset, many times as fast as package time.
func usual(text string) (p parts, ok bool) {
	const form = "0000-00-00 00:00:00"
	n := len(form)
	if len(text) < n || text[n-3] != ':' {
		n -= 3
	}
	if len(text) < n {
		return parts{}, false
	}
	for i := range n {
		if digit := text[i] >= '0' && text[i] <= '9'; digit != (form[i] == '0') || !digit && text[i] != form[i] && (i != 10 || text[i] != 'T') {
			return parts{}, false
		}
	}
	two := func(i int) int { return int(text[i]-'0')*10 + int(text[i+1]-'0') }
	p = parts{year: two(0)*100 + two(2), month: two(5), day: two(8), hour: two(11), minute: two(14)}
	if n == len(form) {
		p.second = two(17)
	}
	if len(text) == n {
		return p, true
	}
	s := scanner{rest: text[n:], parts: p, named: true, clocked: true, numbers: 3}
	ok = (n < len(form) || s.fraction()) && s.scan()
	return s.parts, ok
}

// parts are those of a time, as numbers.
type parts struct {
	year, month, day, hour, minute, second int
	hasOffset                              bool
	offset                                 int // seconds to the east
}

// time returns the time with these parts, unless there is none, such as on 30 February.
func (p *parts) time() (Time, bool) {
	endOfDay := p.hour == 24 && p.minute == 0 && p.second == 0
	if p.month < 1 || p.month > 12 || p.day < 1 || p.hour > 23 && !endOfDay || p.minute > 59 || p.second > 59 {
		return Time{}, false
	}
	if p.day > 28 { // Date turns 30 February into 2 March.
		if last := time.Date(p.year, time.Month(p.month+1), 0, 0, 0, 0, 0, time.UTC).Day(); p.day > last {
			return Time{}, false
		}
	}
	at := time.Date(p.year, time.Month(p.month), p.day, p.hour, p.minute, p.second-p.offset, 0, time.UTC)
	return Time{at, p.hasOffset}, true
}
