package models

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
	"github.com/weir-ml/weir/model/foreign"
)

func TestOnlyALabelOrAReferenceKeepsTheReportsOfAModel(t *testing.T) {
	describe := func(names imported.Names, decision *model.Decision) (foreign.Description, string) {
		const path = "../../../../model/onnx/testdata/scikit-columns.onnx"
		found, err := imported.Inspect(t.Context(), path, "")
		if err == nil {
			err = found.Name(path, names)
		}
		if err != nil {
			t.Fatal(err)
		}
		found.Description.Signature.Decision = decision
		content, err := found.Description.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		return found.Description, cas.Digest(content)
	}
	classes, threshold := []string{"x", "y"}, &model.Decision{Threshold: 0.3}
	for name, c := range map[string]struct {
		evaluated, exported imported.Names
		before, after       *model.Decision
		want                bool
	}{
		"a file":          {exported: imported.Names{Label: "z"}, want: true},
		"a fitted model":  {evaluated: imported.Names{Classes: classes}, exported: imported.Names{Label: "z", Classes: classes}, want: true},
		"a threshold":     {exported: imported.Names{Label: "z"}, before: threshold, after: threshold, want: true},
		"a reference":     {want: true},
		"other classes":   {exported: imported.Names{Label: "z", Classes: classes}},
		"a new threshold": {exported: imported.Names{Label: "z"}, after: threshold},
	} {
		_, evaluated := describe(c.evaluated, c.before)
		exported, _ := describe(c.exported, c.after)
		exported.Baseline = &drift.Baseline{}
		if got := slices.Contains(unlabeledDigests(exported), evaluated); got != c.want {
			t.Errorf("%s: the report is found: %t, want %t", name, got, c.want)
		}
	}
	report := &weirv1.GetReportResponse{Report: `{"data": {"label": "z"}}`}
	if !hasLabel(report, "z") || hasLabel(report, "y") || hasLabel(nil, "") {
		t.Error("only a report for the version's label must count")
	}
}
