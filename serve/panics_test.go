package serve

import (
	"testing"
	"time"
)

func TestRepeatedPanicsBlockModel(t *testing.T) {
	var s panicCounter
	now := time.Unix(1e9, 0)
	for i, c := range []struct {
		after   time.Duration
		blocked bool
	}{
		{0, false},
		{50 * time.Second, false},
		{50 * time.Second, false}, // The first panic is outside the window.
		{5 * time.Second, true},
		{5 * time.Second, false}, // already blocked; this request started earlier
	} {
		now = now.Add(c.after)
		if got := s.add(now); got != c.blocked {
			t.Errorf("panic %d: %v", i, got)
		}
	}
	if s.check(now) == nil || s.check(now.Add(blockDuration)) != nil {
		t.Errorf("check now: %v; after the block: %v", s.check(now), s.check(now.Add(blockDuration)))
	}
}
