package timetable

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Shift is a reference to a time or a date with an amount added or subtracted, such as "run.date - 7d".
type Shift struct {
	of     func(*weirv1.LogicalTime) string
	layout string
	amount time.Duration
}

// ErrNoShift reports that a reference has no arithmetic on a time.
var ErrNoShift = errors.New("the reference does not shift a time")

var shiftUnits = map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour, "d": day, "w": 7 * day}

const maxShift = 36_525 * day

// ParseShift parses a reference without its braces.
func ParseShift(reference string) (Shift, error) {
	sign := strings.IndexAny(reference, "+-")
	name := strings.TrimSpace(reference[:max(sign, 0)])
	i := slices.IndexFunc(values, func(v value) bool { return v.reference == name })
	if i < 0 || name == "run.zone" {
		return Shift{}, ErrNoShift
	}
	s := Shift{of: values[i].of, layout: time.RFC3339}
	amount := strings.TrimSpace(reference[sign+1:])
	if strings.HasSuffix(name, "date") {
		s.layout = time.DateOnly
	}
	suffix := strings.TrimLeft(amount, "0123456789")
	count, err := strconv.ParseUint(strings.TrimSuffix(amount, suffix), 10, 64)
	unit := shiftUnits[suffix]
	switch {
	case err != nil || unit == 0:
		return s, errors.New("invalid amount; add or subtract one whole number with the unit s, m, h, d or w, as in ${run.time - 7d}")
	case count > uint64(maxShift/unit):
		return s, errors.New("the amount exceeds 100 years; use a smaller one")
	case s.layout == time.DateOnly && unit < day:
		return s, errors.New("a date has no time of day; use the unit d or w, or shift a time such as run.time")
	}
	s.amount = time.Duration(count) * unit
	if reference[sign] == '-' {
		s.amount = -s.amount
	}
	return s, nil
}

// Value returns the shifted time or date. A time keeps its offset, and a day has 24 hours, because state transitions must
// not depend on the time zone database.
func (s Shift) Value(t *weirv1.LogicalTime) (string, error) {
	at, err := time.ParseInLocation(s.layout, s.of(t), time.UTC) // Parse would adopt the machine's zone if the offset matches.
	return at.Add(s.amount).Format(s.layout), err
}
