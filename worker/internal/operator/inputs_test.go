package operator_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

// The model imputes missing values, so it would silently score every record as if b were at its mean.
func TestAnInputThatNoJSONRecordHasIsAnError(t *testing.T) {
	tables := newTables(t)
	_, trained, _ := comparedModels(t, tables.store, "class")
	const problem = `q.jsonl: no record has the column "b"`
	for i := range trained.Schema.Features {
		trained.Schema.Features[i].Missing = new(float32)
	}
	path := tables.write("q.jsonl", `{"a": 30, "num_b": 2, "outcome": 1}`+"\n")
	step := newStep(t, tables.store, workflow.PredictConfig{Data: path, Model: trained, To: "p.csv"})
	step.Spec.Edition = uint32(edition.Newest)
	if _, err := operator.Predict(t.Context(), step); !strings.Contains(fmt.Sprint(err), problem) {
		t.Errorf("predict: got %v, want %s", err, problem)
	}

	complete := tables.write("all.jsonl", strings.Repeat(`{"a": 1, "b": 2, "outcome": 0}`+"\n"+`{"a": 2, "outcome": 1}`+"\n", 5))
	const settings = `{"label": "outcome", "missing": {"*": "mean"}, "test": %q}`
	if _, err := tables.run(edition.Newest, operator.Split, complete, fmt.Sprintf(settings, path)); !strings.Contains(fmt.Sprint(err), problem) {
		t.Errorf("split: got %v, want %s", err, problem)
	}
	null := tables.write("null.jsonl", `{"a": 30, "b": null, "outcome": 1}`+"\n")
	if _, err := tables.run(edition.Newest, operator.Split, complete, fmt.Sprintf(settings, null)); err != nil {
		t.Errorf("split with null: %v", err)
	}
}
