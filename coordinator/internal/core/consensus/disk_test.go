package consensus

import (
	"slices"
	"testing"
	"testing/synctest"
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

func TestStalledProcessWaitsLongerForItsDisk(t *testing.T) {
	for slack, want := range map[time.Duration]bool{0: true, 500 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			written := make(chan struct{})
			time.AfterFunc(400*time.Millisecond, func() { close(written) })
			if got := hangs(t.Context(), written, 300*time.Millisecond, func() time.Duration { return slack }); got != want {
				t.Errorf("with a slack of %v, hangs returned %v, want %v", slack, got, want)
			}
			<-written
		})
	}
}
