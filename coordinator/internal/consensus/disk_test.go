package consensus

import (
	"testing"
	"time"
)

func TestLateDependsOnTheDisk(t *testing.T) {
	const least = 300 * time.Millisecond
	for _, test := range []struct {
		name   string
		writes []time.Duration
		want   time.Duration
	}{
		{"an unknown disk gets time", nil, 3 * time.Second},
		{"a fast one is late by the limit of the profile", repeat(time.Millisecond, 100), least},
		{"a slow one by ten times its slowest but one in a hundred", append(repeat(50*time.Millisecond, 199), time.Hour), 500 * time.Millisecond},
		{"what is long ago does not count", append(repeat(time.Hour, 100), repeat(time.Millisecond, maxLatencySamples)...), least},
	} {
		t.Run(test.name, func(t *testing.T) {
			var p writeLatencies
			for _, took := range test.writes {
				p.add(took)
			}
			if got := p.limit(least); got != test.want {
				t.Errorf("late after %v, want %v", got, test.want)
			}
		})
	}
}

func repeat(d time.Duration, n int) []time.Duration {
	list := make([]time.Duration, n)
	for i := range list {
		list[i] = d
	}
	return list
}
