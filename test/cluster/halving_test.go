package cluster_test

import (
	"testing"

	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/workflow"
)

// TestHalvingMatchesUninterruptedTraining runs successive halving on nine trials, with and without killed processes.
// The surviving trial must be bit-for-bit identical to the same trial without halving, even with a learning rate
// schedule that spans the whole job and with best-checkpoint selection.
func TestHalvingMatchesUninterruptedTraining(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	fullSpec := edit.All(sweepSpec,
		"[8, 16, 32, 64]", "[8, 16, 32]", "[0.001, 0.003, 0.01, 0.03, 0.1]", "[0.001, 0.01, 0.1]",
		`rate: "${each.rate}"}`, `rate: "${each.rate}", schedule: {name: cosine}}, validation: "${steps.split.validation}", validate_every: 7`,
	)
	halving := edit.First(fullSpec, "    at_most: 4\n", "    at_most: 4\n    search: {halving: true}\n")
	all, _ := runSweep(t, fullSpec, false)
	baseline, _ := runSweep(t, halving, false)
	faulted, killed := runSweep(t, halving, true)
	if killed != 6 { // Half of the 13 attempts: nine, then three, then one.
		t.Errorf("%d of 6 processes were killed", killed)
	}
	if got, want := scores(faulted), scores(baseline); got != want {
		t.Errorf("with faults:\n%s\nwithout:\n%s", got, want)
	}
	children := faulted.Steps[1].Children
	stoppedEarly := 0
	for i, child := range children.List {
		if child.Reason != "" {
			stoppedEarly++
			continue
		}
		for _, output := range []string{"train.digest", "evaluate.accuracy"} {
			if got, want := child.Outputs[output], all.Steps[1].Children.List[i].Outputs[output]; got != want || got == "" {
				t.Errorf("%s of %s is %s, and %s without halving", output, child.Each, got, want)
			}
		}
	}
	if best := workflow.BestChild(children); stoppedEarly != 8 || best < 0 || children.List[best].Reason != "" {
		t.Errorf("%d of 9 runs ended early, and %d is the best: %v", stoppedEarly, best, children)
	}
}
