package consensus

import (
	"slices"
	"testing"
	"time"
)

func TestCanaryTimeoutAdaptsToLatency(t *testing.T) {
	const floor = 300 * time.Millisecond
	for _, test := range []struct {
		name   string
		writes []time.Duration
		want   time.Duration
	}{
		{"too few samples", nil, 3 * time.Second},
		{"a fast disk gets the profile's timeout", repeat(time.Millisecond, 100), floor},
		{"a slow disk gets ten times its p99", append(repeat(50*time.Millisecond, 199), time.Hour), 500 * time.Millisecond},
		{"old samples are evicted", append(repeat(time.Hour, 100), repeat(time.Millisecond, maxLatencySamples)...), floor},
	} {
		t.Run(test.name, func(t *testing.T) {
			var latencies writeLatencies
			for _, elapsed := range test.writes {
				latencies.add(elapsed)
			}
			if got := latencies.timeout(floor); got != test.want {
				t.Errorf("got timeout %v, want %v", got, test.want)
			}
		})
	}
}

func repeat(d time.Duration, n int) []time.Duration { return slices.Repeat([]time.Duration{d}, n) }
