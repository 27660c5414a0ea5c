// Package cron parses five-field cron expressions, such as "0 3 * * 1-5", and computes their next occurrence in a time
// zone.
//
// Daylight saving time is handled as follows:
//   - A schedule with fixed hours fires once per day at each of them. A skipped time fires at the transition, and a
//     repeated time fires at its first occurrence.
//   - A schedule whose hour field starts with "*" follows elapsed time: */10 * * * * fires every ten minutes, including
//     during the repeated hour.
//
// Stored schedules must keep their firing times, and no library computes the same ones:
//   - robfig/cron, hashicorp/cronexpr and adhocore/gronx omit a skipped time, and netresearch/go-cron shifts it by the
//     length of the gap. All but gronx return a repeated time twice.
//   - Their parsers alone do not fit either. As in Vixie cron, "0 0 13 * 5" needs either day to match, and "0 0 */2 * 1" needs
//     both. Only gronx makes that distinction, but it rejects "fri-sun".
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

// Schedule is a parsed cron expression.
type Schedule struct {
	minutes, hours, days, months, weekdays uint64 // bit sets, indexed by value
	// everyHour schedules follow elapsed time; all others follow the wall clock.
	everyHour bool
	// eitherDay is set if both the day of the month and the day of the week are restricted. Either one may then match.
	eitherDay bool
}

// field describes one of the five cron fields.
type field struct {
	name      string
	low, high int
	names     []string // value names, starting at low
}

var fields = [...]field{
	{name: "minute", low: 0, high: 59},
	{name: "hour", low: 0, high: 23},
	{name: "day of the month", low: 1, high: 31},
	{name: "month", low: 1, high: 12, names: []string{"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"}},
	{name: "day of the week", low: 0, high: 7, names: []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}},
}

// macros maps the standard crontab macros to their expressions.
var macros = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
	"@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

const usage = "expected five fields (minute, hour, day of the month, month, day of the week), such as 0 3 * * 1-5"

// Parse parses a five-field cron expression. A schedule that never fires, such as one for February 30, is an error.
func Parse(text string) (Schedule, error) {
	if expanded, ok := macros[strings.ToLower(strings.TrimSpace(text))]; ok {
		text = expanded
	}
	parts := strings.Fields(text)
	if len(parts) != len(fields) {
		return Schedule{}, fmt.Errorf("%.60q has %d fields; %s", text, len(parts), usage)
	}
	var sets [len(fields)]uint64
	for i, f := range fields {
		var err error
		if sets[i], err = f.parse(parts[i]); err != nil {
			return Schedule{}, err
		}
	}
	s := Schedule{minutes: sets[0], hours: sets[1], days: sets[2], months: sets[3], weekdays: sets[4]}
	s.weekdays = (s.weekdays | s.weekdays>>7) & 0x7f // both 0 and 7 are Sunday
	s.everyHour = strings.HasPrefix(parts[1], "*")
	s.eitherDay = !strings.HasPrefix(parts[2], "*") && !strings.HasPrefix(parts[4], "*")
	if !s.eitherDay && !s.canFire() {
		return Schedule{}, fmt.Errorf("%.60q never fires: the day of the month does not exist in any of the specified months", text)
	}
	return s, nil
}

// canFire reports whether one of the selected days exists in one of the selected months.
func (s Schedule) canFire() bool {
	maxDays := [...]int{31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31}
	first := bits.TrailingZeros64(s.days)
	for month, days := range maxDays {
		if s.months&(1<<(month+1)) != 0 && first <= days {
			return true
		}
	}
	return false
}

// parse parses a comma-separated list of values, ranges and steps into a bit set.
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

// horizonDays is the number of days that Next searches. It exceeds the gap between February 29 of 2096 and of 2104, the
// longest for a schedule that does not restrict the weekday.
const horizonDays = 12 * 366

// Next returns the first firing time strictly after the given instant, evaluated in zone. It returns the zero time if
// there is none within the search horizon.
func (s Schedule) Next(after time.Time, zone *time.Location) time.Time {
	// Start a day early, because a transition at midnight can set the clock back to the previous day.
	year, month, day := after.In(zone).Date()
	for i := -1; i < horizonDays; i++ {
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
	return s.months&(1<<date.Month()) != 0 && ((inMonth && inWeek) || (s.eitherDay && (inMonth || inWeek)))
}

// nextOn returns the first firing time on date that is later than after, or the zero time.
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
			return next // Later wall-clock times cannot fire earlier.
		}
	}
	return next
}

// instants returns the firing instants for a wall-clock time, which is passed as if it were UTC.
func (s Schedule) instants(clock time.Time, zone *time.Location) []time.Time {
	offset := func(t time.Time) time.Duration {
		_, seconds := t.In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	// No zone has two transitions within two days.
	offsetBefore, offsetAfter := offset(clock.Add(-24*time.Hour)), offset(clock.Add(24*time.Hour))
	var matches []time.Time
	for _, t := range []time.Time{clock.Add(-max(offsetBefore, offsetAfter)), clock.Add(-min(offsetBefore, offsetAfter))} { // the earlier one first
		if offset(t) == clock.Sub(t) && !slices.ContainsFunc(matches, t.Equal) {
			matches = append(matches, t)
		}
	}
	switch {
	case s.everyHour:
		return matches
	case len(matches) > 0:
		return matches[:1]
	}
	transition, _ := clock.Add(-offsetBefore).In(zone).ZoneBounds()
	return []time.Time{transition.UTC()}
}
