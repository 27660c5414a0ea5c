package cron_test

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/text/datetime"
	"github.com/weir-ml/weir/internal/text/datetime/cron"
	"pgregory.net/rapid"
)

func loadZone(t testing.TB, name string) *time.Location {
	t.Helper()
	z, err := datetime.Zone(name)
	if err != nil {
		t.Fatal(err)
	}
	return z
}

func parse(t testing.TB, text string) cron.Schedule {
	t.Helper()
	s, err := cron.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestNext(t *testing.T) {
	const zurich = "Europe/Zurich"
	for _, c := range []struct{ name, schedule, zone, after, want string }{
		{"every night", "0 3 * * *", "", "2026-12-24T04:00Z", "2026-12-25T03:00Z"},
		{"never the same instant again", "0 3 * * *", "", "2026-12-24T03:00Z", "2026-12-25T03:00Z"},
		{"Mondays", "0 3 * * 1", "", "2026-12-24T04:00Z", "2026-12-28T03:00Z"},
		{"7 is Sunday", "0 3 * * 7", "", "2026-12-24T04:00Z", "2026-12-27T03:00Z"},
		{"a range to Sunday", "0 0 * * fri-sun", "", "2026-12-26T04:00Z", "2026-12-27T00:00Z"},
		{"a zone", "0 3 * * *", zurich, "2026-12-24T04:00Z", "2026-12-25T02:00Z"},
		{"a leap day", "0 0 29 2 *", "", "2026-12-24T04:00Z", "2028-02-29T00:00Z"},
		{"either day", "0 0 1 * mon", "", "2026-12-29T00:00Z", "2027-01-01T00:00Z"},
		{"a step restarts each month", "0 3 */2 * *", "", "2026-12-31T04:00Z", "2027-01-01T03:00Z"},
		{"both days after a star", "0 3 */2 * mon", "", "2026-12-27T04:00Z", "2027-01-11T03:00Z"},
		{"either day after a range", "0 3 1-31/2 * mon", "", "2026-12-27T04:00Z", "2026-12-28T03:00Z"},
		{"steps", "*/20 8-9 * * *", "", "2026-12-24T08:40Z", "2026-12-24T09:00Z"},
		{"a short form", "@monthly", "", "2026-12-24T08:40Z", "2027-01-01T00:00Z"},

		{"spring: the clock skips 2:30", "30 2 * * *", zurich, "2026-03-28T02:00Z", "2026-03-29T01:00Z"},
		{"spring: the day after", "30 2 * * *", zurich, "2026-03-29T01:00Z", "2026-03-30T00:30Z"},
		{"spring: coinciding firings merge", "30 2,3 * * *", zurich, "2026-03-29T01:00Z", "2026-03-29T01:30Z"},
		{"autumn: a repeated 2:30 fires the first time", "30 2 * * *", zurich, "2026-10-24T12:00Z", "2026-10-25T00:30Z"},
		{"autumn: the day after", "30 2 * * *", zurich, "2026-10-25T00:30Z", "2026-10-26T01:30Z"},
		{"autumn: every half hour continues", "*/30 * * * *", zurich, "2026-10-25T00:30Z", "2026-10-25T01:00Z"},
		{"autumn: during the repeated hour", "*/30 * * * *", zurich, "2026-10-25T01:00Z", "2026-10-25T01:30Z"},
		{"spring: every half hour continues", "*/30 * * * *", zurich, "2026-03-29T00:30Z", "2026-03-29T01:00Z"},
		{"a clock that is set back at midnight", "*/30 * * * *", "America/Havana", "2026-11-01T04:30Z", "2026-11-01T05:00Z"},
		{"a day that starts at 01:00", "0 0 * * *", "America/Havana", "2026-03-07T12:00Z", "2026-03-08T05:00Z"},
	} {
		t.Run(c.name, func(t *testing.T) {
			after, err := time.Parse("2006-01-02T15:04Z", c.after)
			if err != nil {
				t.Fatal(err)
			}
			if got := parse(t, c.schedule).Next(after, loadZone(t, c.zone)).UTC().Format("2006-01-02T15:04Z"); got != c.want {
				t.Errorf("%s after %s is %s, want %s", c.schedule, c.after, got, c.want)
			}
		})
	}
}

func TestParseErrors(t *testing.T) {
	for text, want := range map[string]string{
		"0 3 * *":      "has 4 fields",
		"60 3 * * *":   "minute",
		"0 24 * * *":   "between 0 and 23",
		"0 3 30 2 *":   "never fires",
		"0 3 * * tues": "day of the week",
		"*/0 * * * *":  "step",
		"5-2 * * * *":  "reversed",
		"+5 * * * *":   "minute",
		", * * * *":    "minute",
		"":             "five fields",
	} {
		if _, err := cron.Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, want an error containing %q", text, err, want)
		}
	}
}

// A daily schedule fires exactly once per day, across daylight saving transitions.
func TestOnceADay(t *testing.T) {
	zones := []*time.Location{loadZone(t, "Europe/Zurich"), loadZone(t, "America/Havana"), loadZone(t, "Australia/Lord_Howe"), loadZone(t, "Africa/Casablanca"), time.UTC}
	rapid.Check(t, func(t *rapid.T) {
		z := rapid.SampledFrom(zones).Draw(t, "zone")
		hour, minute := rapid.IntRange(0, 23).Draw(t, "hour"), rapid.IntRange(0, 59).Draw(t, "minute")
		s, err := cron.Parse(time.Date(0, 1, 1, hour, minute, 0, 0, time.UTC).Format("4 15 * * *"))
		if err != nil {
			t.Fatal(err)
		}
		at := time.Date(2026, 1, 1, 0, 0, 0, 0, z).Add(-time.Minute)
		count := 0
		for end := time.Date(2027, 1, 1, 0, 0, 0, 0, z); ; count++ {
			next := s.Next(at, z)
			if !next.After(at) {
				t.Fatalf("Next = %v, want a time after %v", next, at)
			}
			if !next.Before(end) {
				break
			}
			at = next
		}
		if count != 365 {
			t.Fatalf("fired %d times in 2026, want 365", count)
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add("*/5 0-3,7 1 jan mon-fri")
	f.Add("0 0 31 feb,mar *")
	f.Fuzz(func(t *testing.T, text string) {
		s, err := cron.Parse(text)
		if err != nil {
			return
		}
		after := time.Date(2026, 12, 24, 4, 30, 0, 0, time.UTC)
		if next := s.Next(after, time.UTC); !next.After(after) {
			t.Errorf("%q: Next = %v, want a later time", text, next)
		}
	})
}
