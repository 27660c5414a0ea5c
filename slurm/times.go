package slurm

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

const (
	day = 24 * time.Hour
	// maxDuration keeps time arithmetic far from overflow.
	maxDuration = 100 * 365 * day
)

// ParseDuration parses M, M:S, H:M:S, D-H, D-H:M or D-H:M:S. It returns 0, meaning no limit, for UNLIMITED, INFINITE
// and -1.
func ParseDuration(text string) (time.Duration, error) {
	switch strings.ToUpper(text) {
	case "UNLIMITED", "INFINITE", "-1":
		return 0, nil
	}
	invalid := fmt.Errorf("invalid duration %q; use minutes, MM:SS, HH:MM:SS, D-HH, D-HH:MM or D-HH:MM:SS", text)
	days, clock, hasDays := strings.Cut(text, "-")
	parts := strings.Split(text, ":")
	units := []time.Duration{time.Minute, time.Second}
	if hasDays {
		parts = append([]string{days}, strings.Split(clock, ":")...)
		units = []time.Duration{day, time.Hour, time.Minute, time.Second}
	} else if len(parts) == 3 {
		units = []time.Duration{time.Hour, time.Minute, time.Second}
	}
	if len(parts) > len(units) {
		return 0, invalid
	}
	var sum time.Duration
	for i, part := range parts {
		count, err := strconv.ParseUint(part, 10, 32)
		if err != nil || time.Duration(count) > (maxDuration-sum)/units[i] {
			return 0, invalid
		}
		sum += time.Duration(count) * units[i]
	}
	return sum, nil
}

// FormatDuration formats d as [D-]HH:MM:SS, like sacct and scontrol.
func FormatDuration(d time.Duration) string {
	seconds := int64(max(d, 0) / time.Second)
	clock := fmt.Sprintf("%02d:%02d:%02d", seconds/3600%24, seconds/60%60, seconds%60)
	if d >= day {
		return fmt.Sprintf("%d-%s", d/day, clock)
	}
	return clock
}

// FormatBrief formats d as M:SS, H:MM:SS or D-HH:MM:SS, like squeue and sinfo.
func FormatBrief(d time.Duration) string {
	if d >= day {
		return FormatDuration(d)
	}
	return strings.TrimPrefix(strings.TrimPrefix(FormatDuration(d), "00:"), "0")
}

// FormatTime formats t in its own zone, or returns "Unknown" for the zero time.
func FormatTime(t time.Time) string {
	if t.IsZero() {
		return "Unknown"
	}
	return t.Format("2006-01-02T15:04:05")
}

var (
	relativeTime = lazyregexp.New(`^now(?:([+-]\d{1,10}) *([a-z]*))?$`)
	// A date, a time of day, or both.
	absoluteTime = lazyregexp.New(`^(today|tomorrow|\d{4}-\d\d?-\d\d?|\d\d?[/.]\d\d?(?:[/.]\d\d)?|\d{6}|\d{4})?[-t ]?` +
		`(midnight|noon|fika|teatime|\d\d?:\d\d(?::\d\d)? ?(?:am|pm)?|\d\d? ?(?:am|pm))?$`)
	namedHours = map[string]string{"midnight": "0:00", "noon": "12:00", "fika": "15:00", "teatime": "16:00"}
	timeUnits  = map[string]time.Duration{"": time.Second, "second": time.Second, "minute": time.Minute, "hour": time.Hour, "day": day, "week": 7 * day}
)

// Direction specifies whether a time without a date or year resolves to the past or the future.
type Direction int

const (
	// Future is for start times such as --begin.
	Future Direction = 1
	// Past is for sacct's time range.
	Past Direction = -1
)

// ParseTime parses YYYY-MM-DD[THH:MM[:SS]], MM/DD[/YY], MMDD[YY], HH:MM[:SS] [AM|PM], today, tomorrow, midnight, noon,
// fika, teatime or now[{+|-}COUNT[seconds|minutes|hours|days|weeks]], in the zone of now.
func ParseTime(text string, now time.Time, direction Direction) (time.Time, error) {
	invalid := fmt.Errorf("invalid time %q; use YYYY-MM-DD[THH:MM[:SS]], HH:MM, today or now+2hours", text)
	text = strings.ToLower(text)
	if match := relativeTime().FindStringSubmatch(text); match != nil {
		count, _ := strconv.ParseInt(match[1], 10, 64) // 0 if there is none
		unit, ok := timeUnits[strings.TrimSuffix(match[2], "s")]
		if !ok || time.Duration(max(count, -count)) > maxDuration/unit {
			return time.Time{}, invalid
		}
		return now.Add(time.Duration(count) * unit), nil
	}
	match := absoluteTime().FindStringSubmatch(text)
	if match == nil || match[1]+match[2] == "" {
		return time.Time{}, invalid
	}
	date, dateOK := parseDate(match[1], now)
	clock, clockOK := parseClock(match[2])
	if !dateOK || !clockOK {
		return time.Time{}, invalid
	}
	year, years, days := date.Year(), 0, 0
	if year == 0 {
		year, years = now.Year(), int(direction)
	} else if match[1] == "" {
		days = int(direction)
	}
	t := time.Date(year, date.Month(), date.Day(), clock.Hour(), clock.Minute(), clock.Second(), 0, now.Location())
	if t.Compare(now) == -int(direction) {
		t = t.AddDate(years, 0, days)
	}
	return t, nil
}

// parseDate parses a date. The year is 0 if text has none.
func parseDate(text string, now time.Time) (time.Time, bool) {
	switch text {
	case "", "today":
		return now, true
	case "tomorrow":
		return now.AddDate(0, 0, 1), true
	}
	return parseByAny(strings.ReplaceAll(text, ".", "/"), "2006-1-2", "1/2/06", "1/2", "010206", "0102")
}

func parseClock(text string) (time.Time, bool) {
	if text == "" {
		return time.Time{}, true
	}
	if clock, ok := namedHours[text]; ok {
		text = clock
	}
	return parseByAny(strings.ReplaceAll(text, " ", ""), "15:04:05", "15:04", "3:04:05pm", "3:04pm", "3pm")
}

func parseByAny(text string, layouts ...string) (time.Time, bool) {
	for _, layout := range layouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}
