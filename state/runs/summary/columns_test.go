package summary

import (
	"fmt"
	"reflect"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/runs/filter"
)

func TestColumnsDistinguishRuns(t *testing.T) {
	var runs []*weirv1.RunSummary
	for i := range 12 {
		rate := fmt.Sprint([]float64{0.01, 0.1, 1}[i%3])
		runs = append(runs, &weirv1.RunSummary{MainMetric: "evaluate.auc", Metrics: map[string]float64{"evaluate.auc": float64(i), "train.loss": 1}, Params: map[string]string{
			"data": fmt.Sprintf(`"/data/day-%d.csv"`, i), "seed": fmt.Sprint(i), "train.batch": "32", "each.rate": rate, "train.optimizer.rate": rate,
			"train.epochs": fmt.Sprint(5 + i/11),
		}})
		if i > 0 { // A step that did not start has no settings.
			runs[i].Params["evaluate.rate"] = rate
		}
	}
	got := Columns(runs, 2)
	want := []filter.Field{{Kind: filter.Param, Name: "rate"}, {Kind: filter.Param, Name: "epochs"}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("columns are %v, want %v: paths and seeds differ in each run, and a setting has one column", got, want)
	}
	Trim(runs[1], append(got, filter.Field{Kind: filter.Metric, Name: "loss"}))
	if run := runs[1]; !reflect.DeepEqual(run.Params, map[string]string{"rate": "0.1", "epochs": "5"}) ||
		!reflect.DeepEqual(run.Metrics, map[string]float64{"evaluate.auc": 1, "loss": 1}) {
		t.Errorf("trimmed to %v and %v", run.Params, run.Metrics)
	}
	if got := Columns(runs[:1], 2); got != nil {
		t.Errorf("one run has columns %v", got)
	}
}
