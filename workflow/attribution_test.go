package workflow

import (
	"math"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

const (
	otherWeights = weirv1.MetricOrigin_METRIC_ORIGIN_OTHER_WEIGHTS
	savedModel   = weirv1.MetricOrigin_METRIC_ORIGIN_SAVED_MODEL
)

// scoredRun returns a run whose step fit has succeeded with the metric loss.
func scoredRun(summary *weirv1.MetricSummary, loss float64, outputs map[string]string) *weirv1.Run {
	fit := &weirv1.Step{
		Name: "fit", State: weirv1.StepState_STEP_STATE_SUCCEEDED, Outputs: outputs,
		Metrics: map[string]float64{"loss": loss}, MetricSummaries: map[string]*weirv1.MetricSummary{"loss": summary},
	}
	return &weirv1.Run{
		State: weirv1.RunState_RUN_STATE_SUCCEEDED, LogFormat: attributionFormat, Edition: uint32(edition.AttributedScores),
		Steps: []*weirv1.Step{fit}, Results: map[string]string{"loss": "${steps.fit.loss}"}, Outputs: map[string]string{"loss": "0.5"},
	}
}

func sweepOf(score string, trial *weirv1.Run) *weirv1.Step {
	row := &weirv1.Child{Number: 2}
	step := &weirv1.Step{Name: "trial", Children: &weirv1.Children{Best: bestLowest, Score: score, Wanted: []string{"loss"}, List: []*weirv1.Child{row}}}
	Report(step, row, trial)
	return step
}

func TestDoubtfulMetricDecidesNothing(t *testing.T) {
	mixed := &weirv1.MetricSummary{Series: []string{"train/loss", "val/loss"}}
	earlier := scoredRun(&weirv1.MetricSummary{Origin: otherWeights}, 0.5, nil)
	earlier.Edition--
	for name, c := range map[string]struct {
		run              *weirv1.Run
		want, wantsCurve string
	}{
		"the saved model":    {run: scoredRun(&weirv1.MetricSummary{Origin: savedModel}, 0.5, nil)},
		"an unknown origin":  {run: scoredRun(&weirv1.MetricSummary{}, 0.5, nil)},
		"other weights":      {run: scoredRun(&weirv1.MetricSummary{Origin: otherWeights}, 0.5, nil), want: "saved other weights"},
		"a diverged trial":   {run: scoredRun(&weirv1.MetricSummary{Origin: otherWeights}, math.NaN(), nil)},
		"an output":          {run: scoredRun(&weirv1.MetricSummary{Origin: otherWeights}, 0.5, map[string]string{"loss": "0.5"})},
		"a shared tag":       {run: scoredRun(mixed, 0.5, nil), want: "val/loss", wantsCurve: "val/loss"},
		"an earlier edition": {run: earlier},
	} {
		check := func(use, got, want string) {
			if (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s in %s: got %q, want %q", name, use, got, want)
			}
		}
		check("a sweep", rankingProblem(c.run, sweepOf("loss", c.run).Children), c.want)
		check("a sweep by curves", rankingProblem(c.run, sweepOf("min(loss)", c.run).Children), c.wantsCurve)
		check("a condition", conditionProblem(c.run, &weirv1.Step{When: "steps.fit.loss < 1"}), c.want)
		check("another condition", conditionProblem(c.run, &weirv1.Step{When: "steps.fit.loss_scale < 1"}), "")
	}
}

func TestExportTakesTheModelThatWasScored(t *testing.T) {
	run := scoredRun(&weirv1.MetricSummary{Origin: savedModel}, 0.5, map[string]string{unscoredOutput: `["out/last.pt","out/last/model.bin"]`})
	run.Steps = append(run.Steps, sweepOf("loss", run))
	for _, c := range []struct {
		source, when, path string
		fails              bool
	}{
		{source: "trial.best", path: "best.pt"},
		{source: "trial.best", path: "last.pt", fails: true},
		{source: "trial.best", path: "./out/last", fails: true},
		{source: "fit", path: "last.pt"},
		{source: "fit", when: "steps.fit.loss < 1", path: "last.pt", fails: true},
	} {
		export := &weirv1.Step{Operator: "export", When: c.when, Config: `{"model": "${steps.` + c.source + `.model}"}`}
		if got := exportProblem(run, export, `{"path": "`+c.path+`"}`); (got != "") != c.fails {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestConditionFailsOnADoubtfulMetricOfAChildRun(t *testing.T) {
	trial := scoredRun(&weirv1.MetricSummary{Origin: savedModel}, 0.5, map[string]string{AssumedPositiveOutput: `"a"`, "recall": "1"})
	trial.Results["recall"], trial.Outputs["recall"] = "${steps.fit.recall}", "1"
	parent := scoredRun(nil, 0, nil)
	for _, children := range []*weirv1.Children{{}, {Loop: true, Best: bestLowest, Score: "loss"}} {
		children.Wanted, children.List = []string{"loss", "recall"}, []*weirv1.Child{{Number: 2}}
		parent.Steps = []*weirv1.Step{{Name: "inner", Children: children}}
		Report(parent.Steps[0], children.List[0], trial)
		prefix := "steps.inner."
		if children.Loop {
			prefix += "best."
		}
		if got := conditionProblem(parent, &weirv1.Step{When: prefix + "recall > 0.9"}); !strings.Contains(got, "run 2: recall depends on") {
			t.Errorf("%srecall: got %q", prefix, got)
		}
		if got := conditionProblem(parent, &weirv1.Step{When: prefix + "loss < 1"}); got != "" {
			t.Errorf("%sloss: got %q", prefix, got)
		}
	}
}

func TestConditionFailsOnADoubtfulMetricOfTheParentRun(t *testing.T) {
	for _, c := range []struct {
		body, when string
		fails      bool
	}{
		{"#inner", "steps.fit.loss < 1", true},
		{"#inner", "steps.fit.size < 1", false},
		{"gate.yaml", "inputs.score < 1", true},
		{"gate.yaml", "inputs.size < 1", false},
		{"gate.yaml", "steps.fit.loss < 1", false}, // The file has its own steps.
	} {
		parent := scoredRun(&weirv1.MetricSummary{Origin: otherWeights}, 0.5, nil)
		step := &weirv1.Step{
			Name: "inner", Config: `{"around": {"steps.fit.loss": 0.5, "steps.fit.size": 3}}`,
			Children: &weirv1.Children{Body: c.body, With: `{"score": "${steps.fit.loss}", "size": "${steps.fit.size}"}`, List: []*weirv1.Child{{}}},
		}
		child, err := NewChild(parent, step, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := conditionProblem(child, &weirv1.Step{When: c.when}); strings.Contains(got, "saved other weights") != c.fails {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
