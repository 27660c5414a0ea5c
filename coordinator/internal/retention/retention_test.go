package retention

import (
	"slices"
	"testing"
	"time"
)

func TestRunTrackerReportsEvictedRuns(t *testing.T) {
	var tracker RunTracker
	start := time.Unix(0, 0)
	tracker.record([]string{"A", "B", "C"}, start)
	now := start.Add(2 * SweepInterval)
	tracker.record([]string{"C"}, now)
	state := func(runs ...string) func() []string { return func() []string { return runs } }
	if got := tracker.evicted(now, state("C", "D")); !slices.Equal(got, []string{"A", "B"}) {
		t.Errorf("to delete: %v", got)
	}
	if got := tracker.evicted(start, state()); len(got) > 0 {
		t.Errorf("got %v within the grace period, want none", got)
	}
	tracker.forget("A")
	if got := tracker.evicted(now, state("C")); !slices.Equal(got, []string{"B"}) {
		t.Errorf("after one is deleted: %v", got)
	}
	tracker.record([]string{"C"}, now.Add(2*rememberFor))
	if got := tracker.evicted(now.Add(2*rememberFor), state("C")); len(got) > 0 {
		t.Errorf("much later: %v", got)
	}
}

func TestConcurrentlySubmittedRunIsNotEvicted(t *testing.T) {
	var tracker RunTracker
	now := time.Unix(0, 0)
	submitted := func() []string {
		tracker.record([]string{"new"}, now)
		return nil // a stale view of the state
	}
	if got := tracker.evicted(now.Add(time.Hour), submitted); len(got) > 0 {
		t.Errorf("to delete: %v", got)
	}
}
