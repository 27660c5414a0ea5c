package traffic

import (
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestRolloutGetsExactlyItsShare(t *testing.T) {
	for _, share := range []uint32{0, 1, FullShare / 2, FullShare} {
		var got uint32
		for hash := range uint64(FullShare) {
			if Assign(&weirv1.Trial{Share: share}, Key{Hash: hash}) == Treatment {
				got++
			}
		}
		if got != share {
			t.Errorf("a share of %d gets %d of %d keys", share, got, FullShare)
		}
	}
}

func TestCanaryRollsBackAccordingToItsGoal(t *testing.T) {
	rose, fell := &Verdict{Interval: true, Low: 1, High: 2, Text: "rose"}, &Verdict{Interval: true, Low: -2, High: -1, Text: "fell"}
	for _, c := range []struct {
		lowerIsBetter bool
		verdict       *Verdict
		rollsBack     bool
	}{{false, rose, false}, {false, fell, true}, {true, rose, true}, {true, fell, false}} {
		canary := DefaultCanary()
		canary.Metric = "value"
		if c.lowerIsBetter {
			canary.Goal = GoalLower
		}
		if d := DecideCanary(canary, CanaryState{Share: 100, Verdict: c.verdict}, time.Time{}); (d.Action == Rollback) != c.rollsBack {
			t.Errorf("goal %v, difference from %v to %v: %+v", canary.Goal, c.verdict.Low, c.verdict.High, d)
		}
	}
}
