package cluster_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/workflow"
)

// TestHalvingFindsTheModelOfTheWholeTraining ends the poorer ones of nine trainings early, with and without the deaths of processes. Whatever
// goes to the end is, bit for bit, what it is when all nine train without a pause: also where the rate falls over the whole training, and where
// the best version is chosen on the way.
func TestHalvingFindsTheModelOfTheWholeTraining(t *testing.T) {
	t.Parallel()
	whole := strings.NewReplacer(
		"[8, 16, 32, 64]", "[8, 16, 32]", "[0.001, 0.003, 0.01, 0.03, 0.1]", "[0.001, 0.01, 0.1]",
		`rate: "${each.rate}"}`, `rate: "${each.rate}", schedule: {name: cosine}}, validation: "${steps.split.validation}", validate_every: 7`,
	).Replace(trials)
	halving := strings.Replace(whole, "    at_most: 4\n", "    at_most: 4\n    search: {halving: true}\n", 1)
	all, _ := tryAll(t, whole, false)
	undisturbed, _ := tryAll(t, halving, false)
	disturbed, killed := tryAll(t, halving, true)
	if killed != 6 { // Nine trainings, then three, then one.
		t.Errorf("%d of 6 processes were killed", killed)
	}
	if got, want := scores(disturbed), scores(undisturbed); got != want {
		t.Errorf("with faults:\n%s\nwithout:\n%s", got, want)
	}
	children := disturbed.Steps[1].Children
	early := 0
	for i, child := range children.List {
		if child.Reason != "" {
			early++
			continue
		}
		for _, output := range []string{"train.digest", "evaluate.accuracy"} {
			if got, want := child.Outputs[output], all.Steps[1].Children.List[i].Outputs[output]; got != want || got == "" {
				t.Errorf("%s of %s is %s, and %s without a pause", output, child.Each, got, want)
			}
		}
	}
	if best := workflow.BestChild(children); early != 8 || best < 0 || children.List[best].Reason != "" {
		t.Errorf("%d of 9 runs ended early, and %d is the best: %v", early, best, children)
	}
}
