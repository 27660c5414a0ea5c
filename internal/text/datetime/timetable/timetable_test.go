package timetable_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime/cron"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
)

// tableOf returns the timetable of cron expressions that are separated by semicolons.
func tableOf(t testing.TB, expressions, zone string) timetable.Timetable {
	t.Helper()
	var starts []*weirv1.Start
	for expression := range strings.SplitSeq(expressions, ";") {
		starts = append(starts, &weirv1.Start{Cron: expression, Zone: zone})
	}
	table, err := timetable.New(starts)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func TestLogicalTimes(t *testing.T) {
	for _, test := range []struct{ name, cron, zone, given, want string }{
		{"date", "0 3 * * *", "Asia/Kolkata", "2026-03-01", "2026-03-01T03:00:00+05:30 2026-02-28T03:00:00+05:30 2026-03-01T03:00:00+05:30"},
		{"skipped time", "30 2 * * *", "Europe/Berlin", "2026-03-29", "2026-03-29T03:00:00+02:00 2026-03-28T02:30:00+01:00 2026-03-29T03:00:00+02:00"},
		{"repeated time", "30 2 * * *", "Europe/Berlin", "2026-10-25T02:30", "2026-10-25T02:30:00+02:00 2026-10-24T02:30:00+02:00 2026-10-25T02:30:00+02:00"},
		{"skipped midnight", "0 0 * * *", "America/Santiago", "2026-09-06", "2026-09-06T01:00:00-03:00 2026-09-05T00:00:00-04:00 2026-09-06T01:00:00-03:00"},
		{"monday covers the weekend", "0 3 * * 1-5", "", "2026-03-02", "2026-03-02T03:00:00Z 2026-02-27T03:00:00Z 2026-03-02T03:00:00Z"},
		{"date without a scheduled time", "0 3 * * 1-5", "", "2026-03-01", "2026-03-01T00:00:00Z 2026-02-26T03:00:00Z 2026-02-27T03:00:00Z"},
		{"other offset", "0 3 * * *", "Europe/Berlin", "2026-03-01T23:30:00.5Z", "2026-03-02T00:30:00+01:00 2026-02-28T03:00:00+01:00 2026-03-01T03:00:00+01:00"},
		{"two triggers", "0 3 * * *;0 3,15 * * *", "", "2026-03-01", "2026-03-01T03:00:00Z 2026-02-28T15:00:00Z 2026-03-01T03:00:00Z"},
		{"leap days", "0 0 29 2 *", "", "2104-02-29", "2104-02-29T00:00:00Z 2096-02-29T00:00:00Z 2104-02-29T00:00:00Z"},
		{"no cron", "", "", "2026-03-01 10:00", "2026-03-01T10:00:00Z 2026-03-01T10:00:00Z 2026-03-01T10:00:00Z"},
	} {
		table := tableOf(t, test.cron, test.zone)
		instant, err := table.ParseTime(test.given)
		at := table.At(instant)
		if got := at.Time + " " + at.IntervalStart + " " + at.IntervalEnd; err != nil || got != test.want {
			t.Errorf("%s: got %s, %v\nwant %s", test.name, got, err, test.want)
		}
	}
}

// A backfill must see exactly the times at which the schedule fires, which Schedule.Next decides.
func TestRangesAgreeWithTheClock(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	for _, zone := range []string{"Europe/Berlin", "America/Santiago", "Australia/Lord_Howe", "Pacific/Kiritimati"} {
		for _, expression := range []string{"30 2 * * *", "0,30 0-3,23 * * *", "15 * * * *", "0 0 * * 0"} {
			table := tableOf(t, expression, zone)
			schedule, _ := cron.Parse(expression)
			after := time.Date(2026, 3, 1, 0, 0, rng.IntN(86400), 0, time.UTC)
			through := after.AddDate(0, 8, 0)
			if expression == "15 * * * *" {
				through = after.AddDate(0, 0, 40)
			}
			var want []time.Time
			for next := schedule.Next(after, table.Zone()); !next.After(through); next = schedule.Next(next, table.Zone()) {
				want = append(want, next)
			}
			first, last := table.First(after, through, len(want)+1), table.Last(after, through, len(want)+1)
			slices.Reverse(last)
			if !slices.EqualFunc(first, want, time.Time.Equal) || !slices.EqualFunc(last, want, time.Time.Equal) {
				t.Errorf("%s in %s after %v: %d times forward and %d backward, want %d", expression, zone, after, len(first), len(last), len(want))
			}
		}
	}
}

func FuzzParseTime(f *testing.F) {
	for _, text := range []string{"2026-03-29", "2026-03-29T02:30", "2026-10-25T02:30:00+01:00", "0001-01-01", "yesterday"} {
		f.Add(text)
	}
	table := tableOf(f, "30 2 * * *", "Europe/Berlin")
	f.Fuzz(func(t *testing.T, text string) {
		if instant, err := table.ParseTime(text); err == nil && !timetable.Instant(table.At(instant)).Equal(instant) {
			t.Errorf("%q is %v, but its logical time is %v", text, instant, table.At(instant))
		}
	})
}
