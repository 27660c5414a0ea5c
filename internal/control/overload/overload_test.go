package overload

import (
	"slices"
	"testing"
	"time"
)

func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func at(n int) time.Time { return time.Unix(1000, 0).Add(ms(n)) }

func TestSlackIsTheSumOfRecentDelays(t *testing.T) {
	for _, c := range []struct {
		name     string
		delays   []int // in ms, like the other numbers
		interval int   // between their ends; the first ends at 0
		at, want int
	}{
		{name: "a healthy detector has none"},
		{name: "jitter does not count", delays: slices.Repeat([]int{99}, 20), interval: 100, at: 2000},
		{name: "delays add up", delays: []int{100, 300, 400}, interval: 1000, at: 2000, want: 800},
		{name: "one outage adds little", delays: []int{60_000}, want: 500},
		{name: "the sum is bounded", delays: slices.Repeat([]int{500}, 15), interval: 500, at: 7000, want: 5000},
		{name: "many short delays reach the bound", delays: slices.Repeat([]int{100}, 500), interval: 10, at: 5000, want: 5000},
		{name: "old delays expire first", delays: []int{100, 300}, interval: 1000, at: 10_000, want: 300},
		{name: "none is left after the window", delays: slices.Repeat([]int{500}, 200), interval: 500, at: 109_500},
	} {
		t.Run(c.name, func(t *testing.T) {
			var d Delays
			for i, length := range c.delays {
				d.Add(ms(length), at(i*c.interval))
			}
			if got := d.Slack(at(c.at)); got != ms(c.want) {
				t.Errorf("slack %v, want %v", got, ms(c.want))
			}
			if len(d.recent) > 50 {
				t.Errorf("%d delays are kept, want at most 50", len(d.recent))
			}
		})
	}
}

func TestStallCountsAtTheFirstCheckAfterIt(t *testing.T) {
	var s Stalls
	for _, check := range []struct{ at, want int }{{0, 0}, {100, 0}, {290, 0}, {690, 300}, {691, 300}, {2000, 800}} {
		if got := s.Check(at(check.at)); got != ms(check.want) {
			t.Errorf("slack %v at %d ms, want %v", got, check.at, ms(check.want))
		}
	}
}
