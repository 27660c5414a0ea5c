// Package timetable derives the logical time and data interval of a run from the cron triggers of its workflow.
//
// The leader computes both once, and stores them in the run as text. State transitions only read that text (see Value),
// so they do not depend on the time zone database. The package is pure. Start with New.
package timetable

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/internal/text/datetime/cron"
)

// Timetable is the union of the scheduled times of a workflow's cron triggers. A workflow may have no cron triggers. If a
// schedule's triggers were replaced, the earlier triggers still determine the times of the period in which they applied,
// so that the schedule's intervals neither overlap nor leave a gap.
type Timetable struct {
	// periods are ordered from oldest to newest. Where they overlap, the older period takes precedence. The last period
	// is unbounded.
	periods []period
}

// period holds the triggers that determine the times in (after, until].
type period struct {
	triggers     []trigger
	after, until time.Time
}

func (p period) contains(t time.Time) bool { return t.After(p.after) && !t.After(p.until) }

// next returns the first time of the period that is later than after, or the zero time.
func (p period) next(after time.Time) (next time.Time) {
	for _, one := range p.triggers {
		if t := one.schedule.Next(later(after, p.after), one.zone); p.contains(t) && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	return next
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

type trigger struct {
	schedule cron.Schedule
	zone     *time.Location
}

// New returns the timetable of the cron triggers among starts. earlier is Schedule.earlier.
func New(starts []*weirv1.Start, earlier ...*weirv1.EarlierTriggers) (t Timetable, err error) {
	for _, e := range earlier {
		old, err := New(e.Starts)
		if err != nil || !old.HasCron() {
			return Timetable{}, cmp.Or(err, errors.New("the earlier triggers have no cron expression"))
		}
		p, before := old.periods[0], e.Since.AsTime().Add(-time.Second)
		p.after, p.until = before, e.Until.AsTime()
		if start := old.Last(before.Add(-horizon), before, 1); len(start) > 0 { // The period's first interval starts there.
			p.after = start[0].Add(-time.Second)
		}
		t.periods = append(t.periods, p)
	}
	current := period{until: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)}
	for _, start := range starts {
		if start.GetCron() == "" {
			continue
		}
		var one trigger
		if one.schedule, err = cron.Parse(start.Cron); err != nil {
			return Timetable{}, err
		}
		if one.zone, err = datetime.Zone(start.Zone); err != nil {
			return Timetable{}, err
		}
		current.triggers = append(current.triggers, one)
	}
	if len(current.triggers) == 0 {
		return Timetable{}, nil
	}
	t.periods = append(t.periods, current)
	return t, nil
}

// Of returns the timetable of a schedule.
func Of(s *weirv1.Schedule) (Timetable, error) { return New(s.Starts, s.Earlier...) }

// HasCron reports whether there are scheduled times.
func (t Timetable) HasCron() bool { return len(t.periods) > 0 }

// Zone returns the zone in which times are written and parsed: that of the first cron trigger, or UTC.
func (t Timetable) Zone() *time.Location {
	if !t.HasCron() {
		return time.UTC
	}
	return t.periods[len(t.periods)-1].triggers[0].zone
}

const (
	day = 24 * time.Hour
	// horizon exceeds the longest gap between two scheduled times, which is the gap between the leap days around 2100.
	horizon = 12 * 366 * day
	// maxWindow bounds the range that is expanded at once, and thus the memory for a dense schedule.
	maxWindow = 32 * day
)

func (t Timetable) between(after, through time.Time) (times []time.Time) {
	for i, p := range t.periods {
		if !after.Before(p.until) || !through.After(p.after) {
			continue
		}
		for _, one := range p.triggers {
			times = append(times, slices.DeleteFunc(one.schedule.Between(after, through, one.zone), func(at time.Time) bool { return t.periodOf(at) != i })...)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	return slices.CompactFunc(times, time.Time.Equal)
}

// periodOf returns the index of the period that determines whether at is a scheduled time.
func (t Timetable) periodOf(at time.Time) int {
	return slices.IndexFunc(t.periods, func(p period) bool { return p.contains(at) })
}

// Next returns the first scheduled time that is later than after, or the zero time.
func (t Timetable) Next(after time.Time) (next time.Time) {
	for i, p := range t.periods {
		at := p.next(after)
		for !at.IsZero() && t.periodOf(at) != i {
			at = p.next(t.periods[t.periodOf(at)].until)
		}
		if !at.IsZero() && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	return next
}

// First returns the first limit scheduled times in (after, through], oldest first.
func (t Timetable) First(after, through time.Time, limit int) (times []time.Time) {
	for window := day; t.HasCron() && after.Before(through) && len(times) < limit; window = min(2*window, maxWindow) {
		end := after.Add(min(window, through.Sub(after)))
		times, after = append(times, t.between(after, end)...), end
	}
	return times[:min(len(times), limit)]
}

// Last returns the last limit scheduled times in (after, through], newest first.
func (t Timetable) Last(after, through time.Time, limit int) (times []time.Time) {
	for window := day; t.HasCron() && after.Before(through) && len(times) < limit; window = min(2*window, maxWindow) {
		start := through.Add(-min(window, through.Sub(after)))
		found := t.between(start, through)
		slices.Reverse(found)
		times, through = append(times, found...), start
	}
	return times[:min(len(times), limit)]
}

// At returns the logical time for an instant, which it truncates to seconds. The interval is the last complete one, so
// it ends at the instant if that is a scheduled time.
func (t Timetable) At(instant time.Time) *weirv1.LogicalTime {
	instant = instant.Truncate(time.Second)
	if bounds := t.Last(instant.Add(-2*horizon), instant, 2); len(bounds) == 2 {
		return t.describe(instant, bounds[1], bounds[0])
	}
	return t.describe(instant, instant, instant)
}

// Intervals is At for each of a list of consecutive scheduled times, oldest first.
func (t Timetable) Intervals(times []time.Time) []*weirv1.LogicalTime {
	intervals := make([]*weirv1.LogicalTime, len(times))
	for i, end := range times {
		if i == 0 {
			intervals[i] = t.At(end)
		} else {
			intervals[i] = t.describe(end, times[i-1], end)
		}
	}
	return intervals
}

func (t Timetable) describe(instant, start, end time.Time) *weirv1.LogicalTime {
	return &weirv1.LogicalTime{Time: t.Format(instant), IntervalStart: t.Format(start), IntervalEnd: t.Format(end), Zone: t.Zone().String()}
}

// Format formats an instant as RFC 3339 in the timetable's zone.
func (t Timetable) Format(instant time.Time) string {
	return instant.In(t.Zone()).Format(time.RFC3339)
}

// ParseTime parses the logical time that a user specified. A date means its first scheduled time, or else its start.
func (t Timetable) ParseTime(text string) (time.Time, error) {
	first, last, err := t.ParseSpan(text)
	if err != nil {
		return time.Time{}, err
	}
	if scheduled := t.First(first.Add(-time.Second), last, 1); len(scheduled) > 0 {
		return scheduled[0], nil
	}
	return first, nil
}

// Years outside this range are assumed to be typing errors. Before minYear, some zones also have offsets that RFC 3339
// cannot express.
const minYear, maxYear = 1973, 2200

// ParseSpan returns the first and the last second of a date. For a time, both results are the same instant. Text without
// an offset is in the timetable's zone. As in cron triggers, a time that the zone skips means the moment of the change,
// and a time that it repeats means the first occurrence.
func (t Timetable) ParseSpan(text string) (first, last time.Time, err error) {
	layouts := []string{time.DateOnly, time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateTime, "2006-01-02 15:04"}
	for _, layout := range layouts {
		parsed, err := time.Parse(layout, text)
		if err != nil {
			continue
		}
		parsed = parsed.Truncate(time.Second)
		switch {
		case parsed.Year() < minYear || parsed.Year() > maxYear:
			return first, last, fmt.Errorf("%q is out of range; use a year from %d to %d", text, minYear, maxYear)
		case layout == time.DateOnly:
			return cron.Instant(parsed, t.Zone()), cron.Instant(parsed.Add(day), t.Zone()).Add(-time.Second), nil
		case layout[len(layout)-6:] != "Z07:00":
			parsed = cron.Instant(parsed, t.Zone())
		}
		return parsed, parsed, nil
	}
	return first, last, fmt.Errorf("%.40q is not a date or a time; write it as 2026-03-01, 2026-03-01T03:00 or 2026-03-01T03:00:00+01:00", text)
}
