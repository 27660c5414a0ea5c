package loops

import (
	"math/rand/v2"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// simulation runs a large loop beside a plain list of the states of all its items.
type simulation struct {
	*testing.T
	*weirv1.Children
	random *rand.Rand
	stored []*weirv1.Child // the rows in the pages
	states []weirv1.RunState
}

// moveWindow acts as a leader that loads at most limit rows.
func (s *simulation) moveWindow(limit int) {
	change := &weirv1.LoopChange{Revision: s.Pages.Revision, Cursor: s.Pages.Cursor, Evicted: Evictable(s.Children, -1)}
	for _, row := range change.Evicted {
		s.stored[row.Index] = row
	}
	for limit = min(limit, Vacancies(s.Children)); len(change.Loaded) < limit && change.Cursor < s.Pages.Total; change.Cursor++ {
		if row := s.stored[change.Cursor]; row.State != succeeded && Row(s.Children, int(row.Index)) == nil {
			change.Loaded = append(change.Loaded, Reset(row))
		}
	}
	if err := Apply(s.Children, change); err != nil {
		s.Fatal(err)
	}
}

// runItems creates the runs that are due, and lets some runs leave the queue or end.
func (s *simulation) runItems() {
	for _, index := range Open(s.Children) {
		if s.states[index] != pending {
			s.Fatalf("item %d starts although it is %v", index, s.states[index])
		}
		row := Row(s.Children, index)
		row.State, row.Queued, s.states[index] = running, true, running
	}
	s.checkCounts()
	for _, row := range s.List {
		switch {
		case row.State != running || s.random.IntN(2) == 0:
		case row.Queued:
			row.Queued = false
		default:
			row.State = []weirv1.RunState{succeeded, failed}[s.random.IntN(2)]
			s.states[row.Index] = row.State
		}
	}
}

func (s *simulation) checkCounts() {
	n := make(map[weirv1.RunState]int)
	for _, state := range s.states {
		n[state]++
	}
	want := Counts{Total: len(s.states), Running: n[running], Succeeded: n[succeeded], Failed: n[failed]}
	if got := Count(s.Children); got != want || got.Running > int(s.AtMost) {
		s.Fatalf("counted %+v, want %+v and at most %d running", got, want, s.AtMost)
	}
}

func (s *simulation) retry() {
	s.List, s.Pages = Reopen(s.Children)
	for i, state := range s.states {
		if state != succeeded {
			s.states[i] = pending
		}
	}
}

func TestEachItemRunsOncePerAttempt(t *testing.T) {
	const items = 300
	for seed := range uint64(20) {
		t.Log("seed", seed)
		s := &simulation{T: t, random: rand.New(rand.NewPCG(seed, 0)), states: slices.Repeat([]weirv1.RunState{pending}, items)}
		s.Children = &weirv1.Children{AtMost: 5 + s.random.Uint32N(60), Pages: &weirv1.LoopPages{Total: items}}
		for i := range uint32(items) {
			s.stored = append(s.stored, &weirv1.Child{Index: i, State: pending})
		}
		for range 10 {
			s.moveWindow(items)
			s.runItems()
		}
		// The retry begins with a full window, and the leader falls behind, so that rows finish ahead of the cursor.
		s.retry()
		for round := 0; !IsComplete(s.Children); round++ {
			if round > 10*items {
				t.Fatalf("the loop stalls at %+v", Count(s.Children))
			}
			s.moveWindow(s.random.IntN(2))
			s.runItems()
		}
		s.checkCounts()
		if Count(s.Children).Finished() != items {
			t.Fatalf("the loop is complete at %+v", Count(s.Children))
		}
	}
}

func TestFailuresOfALoop(t *testing.T) {
	children := &weirv1.Children{MaxFailures: &weirv1.FailureLimit{Count: 2}, List: []*weirv1.Child{
		{State: failed, RunId: "A", Each: `"a"`, Reason: `no "x"`},
		{State: succeeded, RunId: "B", Each: `"b"`, Outputs: map[string]string{"loss": "0.5"}},
		{State: cancelled, RunId: "C", Each: `"c"`},
	}}
	for output, want := range map[string]string{
		"loss":             `[null,0.5,null]`,
		"failures.count":   `2`,
		"failures.indexes": `[0,2]`,
		"failures.each":    `["a","c"]`,
		"failures.reasons": `["no \"x\"","cancelled"]`,
	} {
		if got := Join(children, output); got != want {
			t.Errorf("%s is %s, want %s", output, got, want)
		}
	}
	for i, row := range append(children.List, &weirv1.Child{State: cancelled}) {
		if want := i == 0 || i == 2; IsFailure(row) != want {
			t.Errorf("IsFailure(%v) = %t", row, !want)
		}
	}
}
