package workflow

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestRankingWarningNamesTheRival(t *testing.T) {
	trial := func(number uint64, final string, curveBest float64, round uint32) *weirv1.Child {
		return &weirv1.Child{
			Number: number, State: weirv1.RunState_RUN_STATE_SUCCEEDED, Outputs: map[string]string{"accuracy": final}, CurveBest: &curveBest, Round: round,
		}
	}
	for _, test := range []struct {
		name  string
		other *weirv1.Child
		want  string
	}{
		{"both rankings agree", trial(2, "0.7", 0.85, 1), ""},
		{"a tie changes nothing", trial(2, "0.7", 0.9, 1), ""},
		{"an earlier round does not count", trial(2, "0.7", 0.95, 0), ""},
		{"a trial has overfitted", trial(2, "0.7", 0.95, 1), "run 2 reached a better accuracy during training (0.95 against 0.9)"},
		{"a trial has diverged", trial(2, `"NaN"`, 0.95, 1), "write 'best: highest max(accuracy)'"},
	} {
		t.Run(test.name, func(t *testing.T) {
			sweep := &weirv1.Children{Best: bestHighest, Score: "accuracy", Halving: true, List: []*weirv1.Child{trial(1, "0.8", 0.9, 1), test.other}}
			if got := RankingWarning(sweep); (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
				t.Errorf("got %q, want %q", got, test.want)
			}
			if isKept := IsRival(sweep)(test.other); isKept != (test.want != "") {
				t.Errorf("a large loop keeps the row: %t", isKept)
			}
		})
	}
}

func TestSharedTagWarnsOnlyWhereItIsRead(t *testing.T) {
	fit := &weirv1.Step{Name: "fit", MetricSummaries: map[string]*weirv1.MetricSummary{"loss": {Series: []string{"train/loss", "val/loss"}}}}
	for condition, want := range map[string]int{
		`steps.fit.loss < 1`:        1,
		`steps.fit["loss"] < 1`:     1,
		`steps.fit["val/loss"] < 1`: 0,
		`steps.fit.loss_scale < 1`:  0,
		`steps.refit.loss < 1`:      0,
	} {
		run := &weirv1.Run{Steps: []*weirv1.Step{fit, {Name: "export", When: condition}}}
		if got := MetricWarnings(run, fit); len(got) != want {
			t.Errorf("%s: got %q, want %d warnings", condition, got, want)
		}
	}
}

func TestCurveWinnerReportsItsSavedModel(t *testing.T) {
	best := 0.25
	winner := &weirv1.Child{
		Number: 1, State: weirv1.RunState_RUN_STATE_SUCCEEDED, Outputs: map[string]string{"loss": "0.75", "min(loss)": "0.25"},
		CurveBest: &best, ScoreOrigin: weirv1.MetricOrigin_METRIC_ORIGIN_SAVED_MODEL,
	}
	sweep := &weirv1.Children{Best: bestLowest, Score: "min(loss)", List: []*weirv1.Child{winner}}
	if got := RankingWarning(sweep); !strings.Contains(got, "its saved model has loss 0.75") {
		t.Errorf("got %q", got)
	}
	winner.Outputs["loss"] = "0.25"
	if got := RankingWarning(sweep); got != "" {
		t.Errorf("the winner saved its best model, but got %q", got)
	}
}

func TestConditionOnOtherWeightsWarns(t *testing.T) {
	fit := &weirv1.Step{Name: "fit", MetricSummaries: map[string]*weirv1.MetricSummary{"loss": {Origin: weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS}}}
	run := &weirv1.Run{Steps: []*weirv1.Step{fit, {Name: "export", When: "steps.fit.loss < 1"}}}
	if got := MetricWarnings(run, fit); len(got) != 1 {
		t.Errorf("got %q, want a warning", got)
	}
	fit.Outputs = map[string]string{"loss": "0.5"}
	if got := MetricWarnings(run, fit); len(got) != 0 {
		t.Errorf("an output hides the metric, but got %q", got)
	}
}

func TestOtherWeightsWarningNamesTrials(t *testing.T) {
	if got := OtherWeightsWarning(nil); got != "" {
		t.Errorf("a step without a loop: got %q", got)
	}
	sweep := &weirv1.Children{Best: bestLowest, Score: "loss"}
	for i, loss := range []string{"7", "6", "5", "4", "3", "2", "1"} {
		sweep.List = append(sweep.List, &weirv1.Child{
			Number: uint64(i + 1), State: weirv1.RunState_RUN_STATE_SUCCEEDED, Outputs: map[string]string{"loss": loss},
			ScoreOrigin: weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS,
		})
	}
	if got := OtherWeightsWarning(sweep); !strings.Contains(got, "run 7, run 1, run 2, run 3, run 4 and others saved") {
		t.Errorf("got %q", got)
	}
}
