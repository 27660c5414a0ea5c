package timetable

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestShift(t *testing.T) {
	logical := &weirv1.LogicalTime{Time: "2026-03-29T03:00:00+02:00", IntervalStart: "2026-02-28T00:00:00Z", Zone: "Europe/Berlin"}
	for reference, want := range map[string]string{
		"run.date - 7d":                "2026-03-22",
		"run.date+1w":                  "2026-04-05",
		"run.interval_start_date + 1d": "2026-03-01",
		"run.time - 1d":                "2026-03-28T03:00:00+02:00",
		"run.time - 90m":               "2026-03-29T01:30:00+02:00",
		"run.interval_start - 1s":      "2026-02-27T23:59:59Z",
		"run.time - 7":                 "invalid amount",
		"run.time - -7d":               "invalid amount",
		"run.time - 1d - 1h":           "invalid amount",
		"run.time + 9999999999999h":    "exceeds 100 years",
		"run.date - 24h":               "a date has no time of day",
		"run.zone - 1d":                ErrNoShift.Error(),
		"run.time":                     ErrNoShift.Error(),
		"inputs.a-1d":                  ErrNoShift.Error(),
	} {
		var got string
		s, err := ParseShift(reference)
		if err == nil {
			got, err = s.Value(logical)
		}
		if (err == nil && got != want) || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %q, error %v; want %s", reference, got, err, want)
		}
	}
}
