package journal

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// entryOf returns the entry of a step of a healthy script that commits every ten steps, under the number of its epoch.
func entryOf(step uint64) Entry {
	text := fmt.Sprint(step)
	e := Entry{Step: step, Weights: text, Before: fmt.Sprint(step - 1), Optimizer: text, Rates: text, Random: text, Batch: text, Platform: "avx2"}
	if step%10 == 0 {
		e.Commit = new(step / 10)
	}
	return e
}

func entries(first, last uint64, change func(*Entry)) (list []Entry) {
	for step := first; step <= last; step++ {
		e := entryOf(step)
		if change != nil {
			change(&e)
		}
		list = append(list, e)
	}
	return list
}

// job runs the starts of one rank.
type job struct {
	t        *testing.T
	journal  Journal
	verdicts []string
}

func newJob(t *testing.T) *job {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return &job{t: t, journal: Journal{Store: store, Training: "run/train", Own: Start{Attempt: 1}}}
}

func (j *job) restart() *Verifier {
	j.journal.Own.Incarnation++
	record := j.journal
	j.verdicts = nil
	return &Verifier{Record: &record, IsRestart: record.Own.Incarnation > 1, Report: func(f *weirv1.JournalFinding) { j.verdicts = append(j.verdicts, f.Message) }}
}

// run executes one start, and returns its verdicts.
func (j *job) run(steps []Entry) string {
	v := j.restart()
	for i, e := range steps {
		j.must(v.Observe(j.t.Context(), e))
		if i%300 == 0 {
			j.must(v.Record.Flush(j.t.Context()))
		}
	}
	j.must(v.Record.Flush(j.t.Context()))
	v.Close()
	return strings.Join(j.verdicts, "\n")
}

func (j *job) stored() *Journal {
	return &Journal{Store: j.journal.Store, Training: j.journal.Training}
}

func (j *job) must(err error) {
	j.t.Helper()
	if err != nil {
		j.t.Fatal(err)
	}
}

func otherRateFrom(step uint64) func(*Entry) {
	return func(e *Entry) {
		if e.Step >= step {
			e.Weights, e.Rates = "other", "other"
		}
	}
}

func TestVerdictOfARestart(t *testing.T) {
	for name, c := range map[string]struct {
		steps []Entry
		want  string
	}{
		"across pages": {entries(501, 1200, nil), "the weights matched in the repeated steps 501 to 1100; other state was not audited"},
		"killed again": {entries(1091, 1091, nil), "the weights matched in the repeated step 1091; other state was not audited"},
		"from scratch": {entries(1, 2, nil), "(the script started over)"},
		"an earlier loop": {
			slices.Concat(entries(1, 5, nil), entries(901, 902, nil)),
			"not audited\nthe weights matched in the repeated steps 901 to 902; other state was not audited",
		},
		"nothing to repeat":   {entries(1101, 1103, nil), "step 1101, which had no record yet, so no step was repeated"},
		"a lost schedule":     {entries(1001, 1200, otherRateFrom(1002)), "differs from step 1002 on, as seen on rank 0; likely cause: the learning rate"},
		"an unused generator": {entries(1001, 1002, func(e *Entry) { e.Random = "other" }), "1001 to 1002; other state was not audited"},
		"another processor":   {entries(1001, 1002, func(e *Entry) { e.Weights, e.Platform = "other", "avx512" }), `from "avx2" to "avx512"`},
	} {
		j := newJob(t)
		if first := j.run(entries(1, 1100, nil)); first != "" {
			t.Fatalf("the first start has the verdict %q", first)
		}
		if got := j.run(c.steps); !strings.HasSuffix(got, c.want) || strings.Count(got, "\n") != strings.Count(c.want, "\n") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestRestartIsComparedWithTheLatestStartAndAForkWithItsParent(t *testing.T) {
	parent := newJob(t)
	parent.run(entries(1, 25, nil))
	parent.run(entries(11, 18, otherRateFrom(11)))
	if got := parent.run(entries(11, 20, otherRateFrom(11))); !strings.HasPrefix(got, "the weights matched in the repeated steps 11 to 18") {
		t.Errorf("the third start: %s", got)
	}
	fork := &job{t: t, journal: Journal{Store: parent.journal.Store, Training: "fork/train", Own: Start{Attempt: 1}}}
	fork.must(parent.stored().CopyTo(t.Context(), fork.journal.Training, 12))
	for range 2 {
		if got := fork.run(entries(1, 20, nil)); !strings.HasPrefix(got, "differs from step 11") {
			t.Errorf("the fork: %s", got)
		}
	}
	comparison, err := Compare(t.Context(), parent.stored(), fork.stored())
	if err != nil || comparison.Verdict != "The runs part at step 13, where they differ in the learning rate." {
		t.Errorf("Compare = %v, %v", comparison, err)
	}
	fork.journal.Own.Attempt, fork.journal.FirstAttempt = 2, 2
	if got := fork.run(entries(1, 20, otherRateFrom(1))); !strings.HasPrefix(got, "not verified") {
		t.Errorf("a retry with other settings: %s", got)
	}
}

func TestLocate(t *testing.T) {
	skipped := func(e *Entry) { // A GradScaler skips steps 509 to 514.
		if e.Step >= 509 && e.Step <= 515 {
			e.Before = "stuck"
		}
	}
	probe := func(step uint64) Entry { return entries(step, step, skipped)[0] }
	for name, c := range map[string]struct {
		probe      Entry
		commit     *uint64
		want       uint64
		hasVerdict bool
	}{
		"by its weights":             {probe: probe(701), want: 701},
		"among equal weights":        {probe: probe(511), want: 511},
		"ignoring its commit":        {probe: probe(1), commit: new(uint64(70)), want: 1},
		"with wrong weights":         {probe: Entry{Before: "other"}, commit: new(uint64(70)), want: 701},
		"with its initial weights":   {probe: Entry{Before: "0", Optimizer: "701"}, commit: new(uint64(70)), want: 701},
		"at the end":                 {probe: probe(1101), commit: new(uint64(110)), want: 1101},
		"beyond the end of a record": {probe: probe(1111), commit: new(uint64(111)), want: 1101, hasVerdict: true},
	} {
		j := newJob(t)
		j.run(entries(1, 1100, skipped))
		if got, err := j.restart().Locate(t.Context(), c.probe, c.commit); err != nil || got != c.want || (len(j.verdicts) > 0) != c.hasVerdict {
			t.Errorf("%s: got step %d, %v and the verdicts %q; want step %d", name, got, err, j.verdicts, c.want)
		}
	}
}
