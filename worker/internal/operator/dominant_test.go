package operator_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/worker/internal/operator"
	"github.com/weir-ml/weir/workflow"
)

func TestEvaluateNamesADominantRecord(t *testing.T) {
	for predict, metric := range map[string]string{"number": "rmse", "class": "log_loss"} {
		tables := newTables(t)
		_, trained, _ := comparedModels(t, tables.store, predict)
		// The extra record is in the second block of the evaluation.
		evaluate := func(extra string) map[string]any {
			text := "a,b,outcome\n"
			for i := range 1100 {
				a, b := i*3%40, i%23
				outcome := 3*a - 2*b + i*11%37 - 53
				if predict == "class" {
					outcome = min(max(outcome, 0), 1)
				}
				text += fmt.Sprintf("%d,%d,%d\n", a, b, outcome)
				if i == 1049 {
					text += extra
				}
			}
			split, err := tables.run(edition.Newest, operator.Split, tables.write("new.csv", text), `{"label": "outcome", "holdout": 0.2, "predict": "`+predict+`"}`)
			if err != nil {
				t.Fatal(err)
			}
			all := split["test"].(dataloader.Dataset)
			all.Selection, all.Records = nil, 1100+len(strings.Fields(extra))
			outputs, err := operator.Run(t.Context(), operator.Evaluate, newStep(t, tables.store, workflow.EvaluateConfig{Data: all, Model: trained}))
			if err != nil {
				t.Fatal(err)
			}
			return outputs
		}
		clean, withOutlier := evaluate(""), evaluate("50000,3,0\n")
		notes := fmt.Sprint(withOutlier["notes"])
		want := fmt.Sprintf("%s would be %.4g instead of %.4g", metric, clean[metric], withOutlier[metric])
		if clean["notes"] != nil || !strings.Contains(notes, "new.csv, record 1051: ") || !strings.Contains(notes, want) {
			t.Errorf("got %s, want record 1051 and %s; without it %v", notes, want, clean["notes"])
		}
	}
}
