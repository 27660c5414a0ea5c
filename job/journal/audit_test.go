package journal

import (
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestVerdictsAfterAnAudit(t *testing.T) {
	const (
		passed     = ": repeating them gave the same bits, and the audit found no lost state"
		incomplete = "incomplete restore of step 10: the restart lacks saver.best, 3 more"
	)
	lost := []string{"saver.best", "3 more"}
	for name, c := range map[string]struct {
		lost      []string
		unknown   []string
		isInexact bool
		steps     []Entry
		want      []string
		obstacle  string
	}{
		"passed":        {steps: entries(11, 20, nil), want: []string{"verified for steps 1 to 3" + passed, "verified for steps 11 to 15" + passed}},
		"equal weights": {lost: lost, steps: entries(11, 20, nil), want: []string{incomplete}},
		"unknown state": {unknown: []string{"world"}, steps: entries(11, 20, nil), want: []string{
			"the weights matched in the repeated steps 1 to 3; it is unknown whether the restart lacks the state of world",
			"the weights matched in the repeated steps 11 to 15; it is unknown whether the restart lacks the state of world",
		}},
		"the restore fails": {lost: lost, want: []string{incomplete}},
		"other weights": {
			lost: lost, steps: entries(11, 20, otherRateFrom(12)),
			want: []string{incomplete, "differs from step 12 on, as seen on rank 0; likely cause: the restore, which lost saver.best, 3 more"},
		},
		"another platform": {
			lost: lost, steps: entries(11, 20, func(e *Entry) { e.Platform = "neon" }),
			want: []string{incomplete}, obstacle: `the platform changed from "avx2" to "neon"`,
		},
		"already not exact": {isInexact: true, want: []string{"the weights matched in the repeated steps 1 to 3, but the run is already not exact"}},
	} {
		j := newJob(t)
		j.run(entries(1, 15, nil))
		v := j.restart()
		v.IsInexact = c.isInexact
		var got []string
		v.Report = func(f *weirv1.JournalFinding) {
			got = append(got, f.Message)
			if f.Audited != strings.HasPrefix(f.Message, "verified") || f.Restore.GetObstacle() != c.obstacle {
				t.Errorf("%s: got the finding %v", name, f)
			}
		}
		for _, e := range entries(1, 3, nil) { // an earlier loop
			j.must(v.Observe(t.Context(), e))
		}
		v.Restored(&weirv1.RestoreAudit{Step: 10, Lost: c.lost}, c.unknown)
		for _, e := range c.steps {
			j.must(v.Observe(t.Context(), e))
		}
		v.Close()
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAbandonedStartIsNoRecord(t *testing.T) {
	j := newJob(t)
	j.run(entries(1, 15, nil))
	j.run(entries(11, 20, otherRateFrom(11)))
	j.journal.Abandoned = &weirv1.StartOver{Attempt: 1, Incarnation: 2}
	if got := j.run(entries(1, 20, nil)); got != "verified for steps 1 to 15: repeating them gave the same bits (the script started over)" {
		t.Errorf("got %q", got)
	}
}

func TestDifferenceShowsLostStateUnlessNondeterminismIsKnown(t *testing.T) {
	const atomics = "it uses atomics"
	for name, c := range map[string]struct {
		first     uint64
		isAudited bool
		change    func(*Entry)
		wantsLoss bool
	}{
		"no known cause":             {first: 11, isAudited: true, change: func(*Entry) {}, wantsLoss: true},
		"a nondeterministic kernel":  {first: 11, isAudited: true, change: func(e *Entry) { e.Nondeterminism = atomics }},
		"another platform":           {first: 11, isAudited: true, change: func(e *Entry) { e.Platform = "neon" }},
		"another platform of a peer": {first: 11, isAudited: true, change: func(e *Entry) { e.Peers = "other" }},
		"nothing was restored":       {first: 1, change: func(*Entry) {}},
		"its own code":               {first: 11, change: func(*Entry) {}, wantsLoss: true},
		"its own code and a kernel":  {first: 11, change: func(e *Entry) { e.Nondeterminism = atomics }},
		"a kernel and no optimizer":  {first: 11, change: func(e *Entry) { e.Nondeterminism, e.Optimizer = atomics, "empty" }, wantsLoss: true},
	} {
		j := newJob(t)
		j.run(entries(1, 15, nil))
		v := j.restart()
		v.JudgesDifferences = true
		var got *weirv1.JournalFinding
		v.Report = func(f *weirv1.JournalFinding) { got = f }
		if c.isAudited {
			v.Restored(&weirv1.RestoreAudit{Step: 10}, nil)
		}
		e := entries(c.first, c.first, c.change)[0]
		e.Weights = "other"
		j.must(v.Observe(t.Context(), e))
		isLoss := len(got.Restore.GetLost()) > 0
		wouldStartOver := got.Restore != nil && got.Restore.Obstacle == ""
		if got.Kind != weirv1.FindingKind_FINDING_KIND_DIFFERS || isLoss != c.wantsLoss || wouldStartOver != (c.wantsLoss && c.isAudited) {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
