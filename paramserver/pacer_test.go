package paramserver

import (
	"testing"
	"time"
)

func TestPaceFollowsTheFastestRecentStep(t *testing.T) {
	const megabyte, roundTrip = 1e6, 100 * time.Millisecond
	var p pacer
	for i, c := range []struct {
		why        string
		bytes      int
		busy       time.Duration // beyond the round trips
		isStreamed bool
		want       float64 // for the next step
	}{
		{"twice the mean rate", megabyte, time.Second, true, 2 * megabyte},
		{"a faster step raises the limit", megabyte, time.Second / 2, true, 4 * megabyte},
		{"one slow step does not lower it", megabyte, time.Minute, true, 4 * megabyte},
		{"the worker has waited for others", megabyte, time.Second, false, 0},
		{"a burst", minPacedBytes - 1, time.Second, true, 0},
		{"only round trips", megabyte, 0, true, 0},
		{"old steps are forgotten", megabyte, 4 * time.Second, true, megabyte / 2},
	} {
		version, start := uint64(i+1), time.Unix(1, 0)
		if _, isNew := p.begin(version, nil); isNew != (i == 0) {
			t.Fatalf("%s: the step began twice", c.why)
		}
		p.record(version, func(s *pacedStep) {
			s.bytes, s.readyAt, s.endedAt, s.isStreamed = c.bytes, start, start.Add(c.busy+pacedRoundTrips*roundTrip), c.isStreamed
		})
		p.record(version-1, func(*pacedStep) { t.Errorf("%s: a late response was recorded", c.why) })
		if got, _ := p.begin(version+1, func() time.Duration { return roundTrip }); got != c.want {
			t.Errorf("%s: the limit is %g, want %g", c.why, got, c.want)
		}
	}
}
