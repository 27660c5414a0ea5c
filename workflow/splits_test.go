package workflow

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const splitsHeader = "apiVersion: weir/v1\nkind: Workflow\nname: x\ninputs: {data: {type: file}}\nsteps:\n"

func compileSplits(steps string) (*Workflow, error) {
	return Compile("spec.yaml", splitsHeader+steps, Options{Inputs: map[string]string{"data": `"/data/a.csv"`}})
}

func splitStepWith(settings string) string {
	return `  split: {operator: split, with: {data: "${inputs.data}", label: y, ` + settings + "}}\n"
}

func TestContradictorySplitsAreRejected(t *testing.T) {
	for settings, want := range map[string]string{
		"fold: 1":                            "'fold' requires 'folds'",
		"folds: 3":                           "'folds' requires 'fold'",
		"folds: 3, fold: 4":                  "between 1 and 3, got 4",
		"folds: 3, fold: 1, holdout: 0.1":    "remove 'holdout'",
		"stratify: true, holdout_rows: last": "conflicts with 'holdout_rows: last'",
		"group_split: within":                "requires 'group'",
		"group: g, group_split: within, stratify: true": "conflicts with 'group_split: within'",
	} {
		if _, err := compileSplits(splitStepWith(settings)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", settings, err, want)
		}
	}
}

func TestSplitKeepsMissingValuesOnlyForTrees(t *testing.T) {
	const (
		trees  = `  trees: {operator: train, with: {data: "${steps.split.train}", model: {trees: {rounds: 5}}}}` + "\n"
		linear = `  linear: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}}}` + "\n"
	)
	for steps, want := range map[string]bool{
		splitStepWith("holdout: 0.1") + trees:          true,
		splitStepWith("holdout: 0.1"):                  false,
		splitStepWith("holdout: 0.1") + linear + trees: false,
		splitStepWith("missing: fail") + trees:         false,
	} {
		w, err := compileSplits(steps)
		if err != nil {
			t.Fatal(err)
		}
		if config := w.steps[0].Config; strings.Contains(config, `"keep"`) != want {
			t.Errorf("%s: the split has the settings %s", steps, config)
		}
	}
}

func TestCrossValidationRecordsMetrics(t *testing.T) {
	const loop = `  cv:
    each: {fold: [1, 2, 3]}%s
    steps:
      split: {operator: split, with: {data: "${inputs.data}", label: y, folds: 3, fold: "${each.fold}"}}
      train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}}}
      score: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
`
	for _, extra := range []string{"", "\n    best: highest score.auc"} {
		w, err := compileSplits(fmt.Sprintf(loop, extra))
		if err != nil {
			t.Fatal(err)
		}
		if wanted := w.steps[0].Children.Wanted; !slices.Contains(wanted, "score.rmse") || slices.Contains(wanted, "score.slices") {
			t.Errorf("the loop records %v", wanted)
		}
	}
}
