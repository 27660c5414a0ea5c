package retention

import (
	"slices"
	"testing"
	"time"
)

func TestRunMemoryReportsEvictedRuns(t *testing.T) {
	var memory RunMemory
	begin := time.Unix(0, 0)
	memory.record([]string{"A", "B", "C"}, begin)
	now := begin.Add(2 * SweepInterval)
	memory.record([]string{"C"}, now)
	state := func(runs ...string) func() []string { return func() []string { return runs } }
	if got := memory.forgotten(now, state("C", "D")); !slices.Equal(got, []string{"A", "B"}) {
		t.Errorf("to delete: %v", got)
	}
	if got := memory.forgotten(begin, state()); len(got) > 0 {
		t.Errorf("got %v within the grace period, want none", got)
	}
	memory.drop("A")
	if got := memory.forgotten(now, state("C")); !slices.Equal(got, []string{"B"}) {
		t.Errorf("after one is deleted: %v", got)
	}
	memory.record([]string{"C"}, now.Add(2*rememberFor))
	if got := memory.forgotten(now.Add(2*rememberFor), state("C")); len(got) > 0 {
		t.Errorf("much later: %v", got)
	}
}

func TestConcurrentlySubmittedRunIsNotEvicted(t *testing.T) {
	var memory RunMemory
	now := time.Unix(0, 0)
	submitted := func() []string {
		memory.record([]string{"new"}, now)
		return nil // a stale view of the state
	}
	if got := memory.forgotten(now.Add(time.Hour), submitted); len(got) > 0 {
		t.Errorf("to delete: %v", got)
	}
}
