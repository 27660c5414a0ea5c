package workflow

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/datasize"
	"github.com/weir-ml/weir/internal/test/edit"
)

func TestSizesAreCheckedWhereDataIsLoadedWhole(t *testing.T) {
	var (
		clicks  = datasize.Set{Records: datasize.Exactly(10e9), Columns: 40, IDs: datasize.Exactly(250)}
		guessed = datasize.Set{Records: datasize.Estimate{Likely: 10e9}, Columns: 40, IDs: datasize.Estimate{Likely: 250}}
		narrow  = datasize.Set{Records: datasize.Exactly(3e9), Columns: 2}
		small   = datasize.Set{Records: datasize.Exactly(1e6), Columns: 40, IDs: datasize.Exactly(250)}
	)
	train := func(settings string) string {
		return `  train: {operator: train, with: {data: "${steps.split.train}", ` + settings + "}}\n"
	}
	const (
		sgd      = "optimizer: {name: sgd, rate: 0.1}"
		evaluate = `  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}` + "\n"
		tiny     = "holdout: 0.001"
	)
	linear, trees := train(sgd), train("model: {trees: {rounds: 5}}")
	for _, c := range []struct {
		name             string
		data             datasize.Set
		split, steps     string
		refusal, warning string
	}{
		{name: "training reads blocks", data: clicks, split: "holdout: 0.2", steps: linear},
		{name: "small data", data: small, split: "stratify: true", steps: linear + evaluate},
		{name: "unknown size", split: "stratify: true", steps: trees + evaluate},
		{
			name: "large test set", data: clicks, split: "holdout: 0.2", steps: linear + evaluate,
			refusal: "spec.yaml:8:41: the data to score has about 2 billion records with 250 categorical values each, or 500 billion in total, " +
				"but a step can load at most 4,294,967,295; set 'holdout: 0.001' in the split",
		},
		{name: "the advice works", data: clicks, split: tiny, steps: linear + evaluate},
		{name: "no lower bound", data: guessed, split: "holdout: 0.2", steps: linear + evaluate, warning: "likely to fail: the data to score"},
		{name: "separate test files", data: clicks, split: `test: "${inputs.data}"`, steps: linear + evaluate, refusal: "fewer files in 'test'"},
		{
			name: "a table is scored", data: clicks, split: tiny, steps: linear + edit.First(evaluate, "steps.split.test", "inputs.data"),
			refusal: "pass fewer files",
		},
		{
			name: "a model with other features", data: clicks, split: "holdout: 0.2", steps: edit.First(evaluate, "${steps.train.model}", "clicks@1"),
			warning: "the data to score",
		},
		{
			name: "a step that may be skipped", data: clicks, split: "holdout: 0.2",
			steps: linear + edit.First(evaluate, "with:", `when: "steps.train.loss < 1", with:`), warning: "the data to score",
		},
		{
			name: "validation set", data: clicks, split: tiny + ", validation: 0.1", steps: train(sgd + `, validation: "${steps.split.validation}"`),
			refusal: "set 'validation: 0.001'",
		},
		{name: "records for trees", data: narrow, split: tiny, steps: trees, refusal: "trees support at most 2,147,483,647"},
		{name: "downsampled trees", data: narrow, split: tiny + `, downsample: {"0": 0.1}`, steps: trees},
		{
			name: "bytes for trees", data: datasize.Set{Records: datasize.Exactly(1e9), Columns: 999}, split: tiny, steps: trees,
			refusal: "3.6 TiB when decoded",
		},
		{
			name: "ranking", data: clicks, split: tiny + ", categories: [user]", steps: train(sgd + ", model: {loss: ranking, group: user}"),
			refusal: "for ranking within groups",
		},
		{name: "blocks omit invalid records", data: clicks, split: tiny + ", bad_records: 5", steps: linear},
		{name: "stratify", data: narrow, split: "stratify: true", refusal: "remove 'stratify'"},
		{name: "groups", data: narrow, split: "group: user", refusal: "group_split: none"},
		{name: "groups that do not affect the split", data: narrow, split: "group: user, group_split: none"},
		{name: "stream", data: clicks, split: "follow: true", steps: linear},
		{
			name: "folds in a loop", data: narrow, split: tiny, refusal: "replace 'folds'",
			steps: `  cv: {each: {fold: [1, 2]}, steps: {part: {operator: split, with: {data: "${inputs.data}", label: y, folds: 2, fold: "${each.fold}"}}}}`,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, err := compileSplits(splitStepWith(c.split) + c.steps)
			if err != nil {
				t.Fatal(err)
			}
			warnings, err := w.CheckSizes(func(table string, _ SplitConfig) datasize.Set {
				if table != "/data/a.csv" {
					t.Errorf("estimated %q", table)
				}
				return c.data
			})
			refusals, _ := err.(Problems)
			checkOnlyProblem(t, "refusals", refusals, c.refusal)
			checkOnlyProblem(t, "warnings", warnings, c.warning)
		})
	}
}

// checkOnlyProblem requires one problem that contains want, or none if that is empty.
func checkOnlyProblem(t *testing.T, kind string, got Problems, want string) {
	t.Helper()
	if len(got) != min(len(want), 1) || !strings.Contains(got.Error(), want) {
		t.Errorf("%s: %v\nwant %q", kind, got, want)
	}
}
