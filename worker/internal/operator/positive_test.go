package operator_test

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/worker/internal/operator"
)

func (f importFixture) report(settings object) (report evaluation.Report) {
	f.Helper()
	file := f.run("evaluate", settings)["report"].(cas.File)
	content, err := cas.New(f.store).Get(f.Context(), file.Digest, evaluation.MaxBytes)
	if err == nil {
		err = json.Unmarshal(content, &report)
	}
	if err != nil {
		f.Fatal(err)
	}
	return report
}

// native returns a linear model of the column flag, trained with further settings of the split.
func (f importFixture) native(settings object) model.Trained {
	settings["data"], settings["label"], settings["ignore"], settings["holdout"] = f.table, "flag", []string{"id", "kind"}, 0.3
	train := f.run("split", settings)["train"].(dataloader.Dataset)
	m, params := fit(f.T, model.Spec{}, train, 2, 0.05, 0)
	return model.Trained{Checkpoint: commitModel(f.T, f.store, m, params), Digest: m.Digest(params), Schema: train.Schema}
}

// The reference is a split that has the same records and lists the classes in the other order.
func TestPositiveClassEqualsTheOrderOfASplit(t *testing.T) {
	f := newImportFixture(t)
	m := f.register("scikit-forest", "flag", "false", "true")
	evaluate := func(positive string, classes ...string) evaluation.Report {
		test := f.run("split", object{"data": f.table, "label": "flag", "classes": classes, "ignore": []string{"id", "kind"}, "holdout": 0.3})["test"]
		return f.report(object{"data": test, "model": m, "positive": positive, "slices": []string{"kind"}, "importance": true})
	}
	got, want := evaluate("False", "false", "true"), evaluate("", "true", "false")
	if got.Positive != "false" || want.Positive != "false" {
		t.Errorf("the positive classes are %q and %q, want false", got.Positive, want.Positive)
	}
	if a, b := fmt.Sprint(got.Classes, got.Confusion, got.Curves, got.Importance), fmt.Sprint(want.Classes, want.Confusion, want.Curves, want.Importance); a != b {
		t.Errorf("got  %s\nwant %s", a, b)
	}
	for _, pair := range [][2]map[string]float64{{got.Metrics, want.Metrics}, {got.Slices[0].Metrics, want.Slices[0].Metrics}} {
		for name, x := range pair[1] {
			if name != "calibration_error" && math.Abs(pair[0][name]-x) > 1e-5 { // Its bins start at the other end.
				t.Errorf("%s: got %v, want %v", name, pair[0][name], x)
			}
		}
	}
	for _, settings := range []object{{"model": m, "positive": "maybe"}, {"model": f.register("scikit-softmax", "kind", "low", "mid", "high"), "positive": "low"}} {
		settings["data"] = f.table
		if _, err := f.try("evaluate", settings); !operator.IsPermanent(err) || !strings.Contains(err.Error(), "positive: ") {
			t.Errorf("positive %s: got %v, want a permanent error", settings["positive"], err)
		}
	}
}

func TestClassOfAThresholdStaysPositive(t *testing.T) {
	f := newImportFixture(t)
	for name, m := range map[string]any{"imported": f.register("scikit-forest", "flag", "false", "true"), "native": f.native(object{})} {
		first := f.run("decision_threshold", object{"data": f.table, "model": m, "positive": "false", "min_recall": 0.9})
		m = first["model"]
		if name == "imported" { // Then only its description has the threshold.
			m = f.run("export", object{"model": m, "name": "tuned"})["model"]
		}
		again := f.run("decision_threshold", object{"data": f.table, "model": m, "min_recall": 0.9})
		if again["positive"] != "false" || again["threshold"] != first["threshold"] {
			t.Errorf("%s: tuned again for %v at %v, want false at %v", name, again["positive"], again["threshold"], first["threshold"])
		}
		report := f.report(object{"data": f.table, "model": m})
		if report.Positive != "false" || report.Threshold.Class != "false" || report.Metrics["precision"] != first["precision"] {
			t.Errorf("%s: got precision %v for %s, want %v for false", name, report.Metrics["precision"], report.Positive, first["precision"])
		}
	}
}

func TestImportedModelGetsThePositiveClassOfItsData(t *testing.T) {
	f := newImportFixture(t)
	m := f.register("scikit-forest", "status", "fraud", "ok")
	for where, want := range map[string]string{"a > 0": "fraud", "a < 0.3": "ok"} {
		settings := object{"data": f.table, "where": where, "new": object{"status": "flag == 'true' ? 'ok' : 'fraud'"}, "to": "skewed.csv"}
		skewed := source.PathOf(f.run("transform", settings)["table"].(cas.File))
		if got := f.run("decision_threshold", object{"data": skewed, "model": m})["positive"]; got != want {
			t.Errorf("where %s: the threshold is for %v, want %s", where, got, want)
		}
	}
}

func TestWeightAndGroupMakeReportsComparable(t *testing.T) {
	f := newImportFixture(t)
	const weight = "a > 0 ? 3 : 1"
	native, imported := f.native(object{"weight": weight, "group": "id"}), f.register("scikit-forest", "flag", "false", "true")
	evaluate := func(m any, weight, group string) evaluation.Report {
		return f.report(object{"data": f.table, "model": m, "weight": weight, "group": group})
	}
	if a, b := evaluate(native, "", ""), evaluate(imported, "", "id"); a.Data != b.Data || a.Data.Weight != "" {
		t.Errorf("by default: got %+v and %+v", a.Data, b.Data)
	}
	if a, b := evaluate(native, weight, ""), evaluate(imported, weight, "id"); a.Data != b.Data || a.Classes[1].Support != b.Classes[1].Support {
		t.Errorf("as in training: got %+v and %+v", a.Data, b.Data)
	}
	if a, b := evaluate(native, "d", "kind"), evaluate(imported, "d", "kind"); a.Data != b.Data || a.Classes[1].Support != float64(a.Classes[1].Records)/2 || a.Metrics["group_auc"] == 0 {
		t.Errorf("replaced: got %+v and %+v, with %v", a.Data, b.Data, a.Metrics)
	}
	for _, m := range []any{native, imported} {
		for _, role := range []string{"weight", "group"} {
			if _, err := f.try("evaluate", object{"data": f.table, "model": m, role: "absent"}); !operator.IsPermanent(err) || !strings.Contains(err.Error(), "absent") {
				t.Errorf("absent %s: got %v, want a permanent error", role, err)
			}
		}
	}
	if _, err := f.try("evaluate", object{"data": f.split("flag")["test"], "model": imported, "group": "kind"}); !operator.IsPermanent(err) {
		t.Errorf("a group for the set of a split: got %v, want a permanent error", err)
	}
}
