// Package datetime parses dates and times in common formats. Data files, requests and commands all use the same parser.
// Start with Parse.
//
// A string with an offset or a Z, or a Unix timestamp, denotes an instant, whose wall-clock time depends on the time
// zone. A string without an offset is a wall-clock time, which is the same in every zone. The time zone database is
// embedded, so an instant has the same local time on every machine.
package datetime

import (
	"fmt"
	"time"
)

// Time is either an instant or a wall-clock time without a zone.
type Time struct {
	at        time.Time // in UTC
	isInstant bool
	hasOffset bool
}

// IsInstant reports whether the time is an instant, as opposed to a clock time without a zone.
func (t Time) IsInstant() bool { return t.isInstant }

// HasOffset reports whether the time was written with an offset from UTC other than zero.
func (t Time) HasOffset() bool { return t.hasOffset }

// In returns the local time in zone. A wall-clock time is returned unchanged.
func (t Time) In(zone *time.Location) time.Time {
	if t.isInstant {
		return t.at.In(zone)
	}
	return t.at
}

// Order specifies the order of year, month and day for strings that are otherwise ambiguous.
type Order string

// The date orders. Two-digit years map to 1969 through 2068.
const (
	Plain Order = ""     // unspecified: only unambiguous strings are accepted
	DMY   Order = "DMY"  // 5.1.2023, 05/01/23
	MDY   Order = "MDY"  // 1/5/2023, 01/05/23
	YMD   Order = "YMD"  // 23-01-05, 230105
	YMDH  Order = "YMDH" // 23010521 and 2023010521, whose last digits are the hour
	Unix  Order = "unix" // seconds, milliseconds, microseconds or nanoseconds since 1970, inferred from the magnitude
)

// Orders lists the orders that a user can specify.
var Orders = []Order{DMY, MDY, YMD, YMDH, Unix}

// OrderError reports that a string is a time, but cannot be parsed without a date order.
type OrderError struct {
	Text   string
	Orders []Order // orders in which Text is valid
}

func (e *OrderError) Error() string {
	first, last := e.Orders[0], e.Orders[len(e.Orders)-1]
	if first == last {
		return fmt.Sprintf("%.40q is %s in the date order %s; specify the order after the column, as in month(column, %s)",
			e.Text, e.describe(first), first, first)
	}
	return fmt.Sprintf("%.40q is ambiguous: it can be %s or %s; specify %s or %s after the column, as in month(column, %s)",
		e.Text, e.describe(first), e.describe(last), first, last, first)
}

// describe formats the string as parsed in the given order, for the error message.
func (e *OrderError) describe(order Order) string {
	t, err := Parse(e.Text, order)
	if err != nil {
		return string(order) // Unreachable: only valid orders are listed.
	}
	if order == YMDH || order == Unix {
		return t.at.Format("2 January 2006 15:04")
	}
	return t.at.Format("2 January 2006")
}

func errNotTime(text string) error {
	return fmt.Errorf("%.40q is not a time, such as 2006-01-02 15:04", text)
}

// Parse parses a time in one of these formats:
//
//	2006-01-02, 2006/1/2, 2006.01.02      optionally followed by a T or a space and a time of day
//	15:04, 15:04:05.123, 3:04 PM          times of day
//	Z, UTC, +09:00, +0900, +09            offsets, optionally after a space
//	Jan 2, 2006; 2 January 2006           also log and mail formats: Mon, 02 Jan 2006 15:04:05 GMT
//	20060102, 20060102150405              without separators; 26010215 is an hour in 2026
//	1136214245, 1136214245000             Unix seconds, milliseconds and so on
//
// If day and month are ambiguous, order decides. Without an order, the error is an *OrderError.
func Parse(text string, order Order) (Time, error) {
	if p, ok := parseISO(text); ok {
		if t, ok := p.time(); ok {
			return t, nil
		}
		return Time{}, errNotTime(text)
	}
	if isNumber(text) {
		return parseNumber(text, order)
	}
	return parseText(text, order)
}

// parseISO is the fast path for "2006-01-02 15:04" and "2006-01-02T15:04:05", with an optional offset. It is many times
// faster than time.Parse.
func parseISO(text string) (p parts, ok bool) {
	const layout = "0000-00-00 00:00:00"
	n := len(layout)
	if len(text) < n || text[n-3] != ':' {
		n -= 3
	}
	if len(text) < n {
		return parts{}, false
	}
	for i := range n {
		isDigit := text[i] >= '0' && text[i] <= '9'
		isSeparator := text[i] == layout[i] || (i == 10 && text[i] == 'T')
		if isDigit != (layout[i] == '0') || (!isDigit && !isSeparator) {
			return parts{}, false
		}
	}
	twoDigits := func(i int) int { return int(text[i]-'0')*10 + int(text[i+1]-'0') }
	p = parts{year: twoDigits(0)*100 + twoDigits(2), month: twoDigits(5), day: twoDigits(8), hour: twoDigits(11), minute: twoDigits(14)}
	if n == len(layout) {
		p.second = twoDigits(17)
	}
	if len(text) == n {
		return p, true
	}
	s := scanner{rest: text[n:], parts: p, hasMonthName: true, hasClock: true, numFields: 3}
	ok = (n < len(layout) || s.skipFraction()) && s.scan()
	return s.parts, ok
}

// parts holds the numeric components of a time.
type parts struct {
	year, month, day, hour, minute, second int
	hasOffset                              bool
	offset                                 int // seconds east of UTC
}

// time converts p to a Time. It returns false for an invalid time, such as February 30.
func (p *parts) time() (Time, bool) {
	endOfDay := p.hour == 24 && p.minute == 0 && p.second == 0
	if p.month < 1 || p.month > 12 || p.day < 1 || (p.hour > 23 && !endOfDay) || p.minute > 59 || p.second > 59 {
		return Time{}, false
	}
	if p.day > 28 { // time.Date would normalize February 30 to March 2.
		if last := time.Date(p.year, time.Month(p.month+1), 0, 0, 0, 0, 0, time.UTC).Day(); p.day > last {
			return Time{}, false
		}
	}
	at := time.Date(p.year, time.Month(p.month), p.day, p.hour, p.minute, p.second-p.offset, 0, time.UTC)
	return Time{at: at, isInstant: p.hasOffset, hasOffset: p.offset != 0}, true
}
