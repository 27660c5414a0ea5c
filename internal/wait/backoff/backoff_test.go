package backoff

import (
	"math"
	"testing"
	"time"
)

func TestDelayDoublesUpToTheLimit(t *testing.T) {
	for _, e := range []Exponential{{time.Second, time.Minute}, {time.Second, 8 * time.Second}, {3, 7}, {3, 5}, {1, 1 << 61}, {time.Hour, time.Second}} {
		want := min(e.Initial, e.Max)
		for attempt := -1; attempt < 200; attempt++ {
			if attempt > 1 {
				want = min(2*want, e.Max)
			}
			if got := e.Delay(attempt); got != want {
				t.Errorf("%v: Delay(%d) = %v, want %v", e, attempt, got, want)
			}
		}
		if got := e.Delay(math.MaxInt); got != e.Max {
			t.Errorf("%v: Delay(MaxInt) = %v, want the limit", e, got)
		}
	}
}
