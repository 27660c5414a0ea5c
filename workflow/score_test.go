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
		if got := SharedTagWarnings(run, fit); len(got) != want {
			t.Errorf("%s: got %q, want %d warnings", condition, got, want)
		}
	}
}
