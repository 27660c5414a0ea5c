package retention

import (
	"slices"
	"testing"
	"time"
)

func TestForgottenRunsAreRememberedForALeaderToCome(t *testing.T) {
	var memory RunMemory
	begin := time.Unix(0, 0)
	memory.note([]string{"A", "B", "C"}, begin)
	now := begin.Add(2 * SweepInterval)
	memory.note([]string{"C"}, now)
	state := func(runs ...string) func() []string { return func() []string { return runs } }
	if got := memory.forgotten(now, state("C", "D")); !slices.Equal(got, []string{"A", "B"}) {
		t.Errorf("to delete: %v", got)
	}
	if got := memory.forgotten(begin, state()); len(got) > 0 {
		t.Errorf("at once: %v; somebody may still read them", got)
	}
	memory.drop("A")
	if got := memory.forgotten(now, state("C")); !slices.Equal(got, []string{"B"}) {
		t.Errorf("after one is deleted: %v", got)
	}
	memory.note([]string{"C"}, now.Add(2*rememberFor))
	if got := memory.forgotten(now.Add(2*rememberFor), state("C")); len(got) > 0 {
		t.Errorf("much later: %v", got)
	}
}

func TestARunThatIsSubmittedDuringTheLookIsNotForgotten(t *testing.T) {
	var memory RunMemory
	now := time.Unix(0, 0)
	submitted := func() []string {
		memory.note([]string{"new"}, now)
		return nil // as the state was before
	}
	if got := memory.forgotten(now.Add(time.Hour), submitted); len(got) > 0 {
		t.Errorf("to delete: %v", got)
	}
}
