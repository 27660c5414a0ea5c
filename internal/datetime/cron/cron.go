// Package cron parses five-field cron expressions, such as "0 3 * * 1-5", and computes their next occurrence in a time zone.
//
// Summer time changes no schedule's meaning:
//
//   - A schedule at certain hours runs once a day at each. A time that the clock skips comes at the moment of the change, and one that
//     it shows twice comes the first time.
//   - A schedule of every hour (its second field begins with "*") goes on evenly: */10 * * * * comes every ten minutes, also while the
//     clock shows an hour for the second time.
//
// The package is pure: no function reads the clock. Start with Parse.
package cron

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Schedule is a set of minutes on a clock.
type Schedule struct {
	minutes, hours, days, months, weekdays uint64 // bits by value
	// everyHour schedules go by the time that passes, others by what the clock shows.
	everyHour bool
	// eitherDay: days of the month and of the week are both named, and one of them is enough.
	eitherDay bool
}

// field is one of the five.
type field struct {
	name      string
	low, high int
	names     []string // of the values from low on
}

var fields = [...]field{
	{name: "minute", low: 0, high: 59},
	{name: "hour", low: 0, high: 23},
	{name: "day of the month", low: 1, high: 31},
	{name: "month", low: 1, high: 12, names: []string{"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"}},
	{name: "day of the week", low: 0, high: 7, names: []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}},
}

// short forms that crontabs know.
var short = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
	"@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

const form = "expected five fields (minute, hour, day of the month, month, day of the week), such as 0 3 * * 1-5"

// Parse reads the five fields of a schedule. One that never comes, such as the 30th of February, is an error.
func Parse(text string) (Schedule, error) {
	if long, ok := short[strings.ToLower(strings.TrimSpace(text))]; ok {
		text = long
	}
	parts := strings.Fields(text)
	if len(parts) != len(fields) {
		return Schedule{}, fmt.Errorf("%.60q has %d fields; %s", text, len(parts), form)
	}
	var sets [len(fields)]uint64
	for i, f := range fields {
		var err error
		if sets[i], err = f.parse(parts[i]); err != nil {
			return Schedule{}, err
		}
	}
	s := Schedule{minutes: sets[0], hours: sets[1], days: sets[2], months: sets[3], weekdays: sets[4]}
	s.weekdays = (s.weekdays | s.weekdays>>7) & 0x7f // 7 is Sunday, as 0
	s.everyHour = strings.HasPrefix(parts[1], "*")
	s.eitherDay = !strings.HasPrefix(parts[2], "*") && !strings.HasPrefix(parts[4], "*")
	if !s.eitherDay && !s.comes() {
		return Schedule{}, fmt.Errorf("%.60q never fires: the day of the month does not exist in any of the specified months", text)
	}
	return s, nil
}

// comes reports whether a month has one of the days.
func (s Schedule) comes() bool {
	longest := [...]int{31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31}
	first := bits.TrailingZeros64(s.days)
	for month, days := range longest {
		if s.months&(1<<(month+1)) != 0 && first <= days {
			return true
		}
	}
	return false
}

// parse reads a list of values, ranges and steps.
func (f field) parse(text string) (set uint64, err error) {
	for part := range strings.SplitSeq(text, ",") {
		values, stepText, hasStep := strings.Cut(part, "/")
		step := 1
		if hasStep {
			if step, err = strconv.Atoi(stepText); err != nil || step < 1 || step > f.high {
				return 0, fmt.Errorf("%s %.20q: the step value after '/' must be between 1 and %d", f.name, part, f.high)
			}
		}
		from, to := f.low, f.high
		if values != "*" {
			first, last, isRange := strings.Cut(values, "-")
			if from, err = f.value(first); err != nil {
				return 0, err
			}
			switch {
			case isRange:
				if to, err = f.value(last); err != nil {
					return 0, err
				}
				if f.names != nil && to == 0 && from > 0 { // fri-sun
					to = 7
				}
			case !hasStep:
				to = from
			}
			if from > to {
				return 0, fmt.Errorf("%s %.20q: the range is reversed; write two ranges separated by a comma", f.name, part)
			}
		}
		for value := from; value <= to; value += step {
			set |= 1 << value
		}
	}
	return set, nil
}

func (f field) value(text string) (int, error) {
	if i := slices.Index(f.names, strings.ToLower(text)); i >= 0 {
		return f.low + i, nil
	}
	value, err := strconv.Atoi(text)
	if err != nil || value < f.low || value > f.high || text[0] == '+' {
		return 0, fmt.Errorf("%s %.20q: must be between %d and %d", f.name, text, f.low, f.high)
	}
	return value, nil
}

// horizon is longer than any schedule pauses: from the 29th of February 2096 to that of 2104, when that is no certain weekday.
const horizon = 12 * 366

// Next returns the first instant after another one, on the clocks of a zone.
func (s Schedule) Next(after time.Time, zone *time.Location) time.Time {
	// The day before: at midnight a clock may be set back to it.
	year, month, day := after.In(zone).Date()
	for i := -1; i < horizon; i++ {
		date := time.Date(year, month, day+i, 0, 0, 0, 0, time.UTC)
		if !s.onDay(date) {
			continue
		}
		if next := s.nextOn(date, after, zone); !next.IsZero() {
			return next
		}
	}
	return time.Time{}
}

func (s Schedule) onDay(date time.Time) bool {
	inMonth, inWeek := s.days&(1<<date.Day()) != 0, s.weekdays&(1<<date.Weekday()) != 0
	return s.months&(1<<date.Month()) != 0 && (inMonth && inWeek || s.eitherDay && (inMonth || inWeek))
}

// nextOn returns the first instant after another one on a date, or the zero time.
func (s Schedule) nextOn(date, after time.Time, zone *time.Location) (next time.Time) {
	for hour := range 24 {
		if s.hours&(1<<hour) == 0 {
			continue
		}
		for minute := range 60 {
			if s.minutes&(1<<minute) == 0 {
				continue
			}
			for _, t := range s.instants(date.Add(time.Duration(hour)*time.Hour+time.Duration(minute)*time.Minute), zone) {
				if t.After(after) && (next.IsZero() || t.Before(next)) {
					next = t
				}
			}
		}
		if !next.IsZero() && !s.everyHour {
			return next // Later times of the clock come no earlier.
		}
	}
	return next
}

// instants returns when the schedule comes for a time that clocks show, which is given as if it were UTC.
func (s Schedule) instants(clock time.Time, zone *time.Location) []time.Time {
	offset := func(t time.Time) time.Duration {
		_, seconds := t.In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	// No zone changes its clock twice within two days.
	before, behind := offset(clock.Add(-24*time.Hour)), offset(clock.Add(24*time.Hour))
	var shown []time.Time
	for _, t := range []time.Time{clock.Add(-max(before, behind)), clock.Add(-min(before, behind))} { // the earlier one first
		if offset(t) == clock.Sub(t) && !slices.ContainsFunc(shown, t.Equal) {
			shown = append(shown, t)
		}
	}
	switch {
	case s.everyHour:
		return shown
	case len(shown) > 0:
		return shown[:1]
	}
	change, _ := clock.Add(-before).In(zone).ZoneBounds()
	return []time.Time{change.UTC()}
}
