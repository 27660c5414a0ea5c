package workflow

import (
	"fmt"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// crossValidate runs a loop whose runs have the given losses in order. An empty loss makes the run fail.
func crossValidate(t *testing.T, logFormat uint32, each string, losses ...string) *weirv1.Step {
	t.Helper()
	w, err := compileSplits("  cv: {each: " + each + ", best: lowest loss, operator: command, with: {command: [fit]}}")
	if err != nil {
		t.Fatal(err)
	}
	run := &weirv1.Run{Id: "r", State: weirv1.RunState_RUN_STATE_PENDING, LogFormat: logFormat, Steps: w.Steps()}
	step := run.Steps[0]
	Proceed(run, epoch)
	for i, row := range step.Children.List {
		child := &weirv1.Run{State: weirv1.RunState_RUN_STATE_SUCCEEDED, Outputs: map[string]string{"loss": losses[i]}}
		if losses[i] == "" {
			child.State = weirv1.RunState_RUN_STATE_FAILED
		}
		Report(step, row, child)
	}
	Proceed(run, epoch)
	return step
}

func TestFoldsAreRankedByTheirMean(t *testing.T) {
	const grid, list = "{rate: [1, 2], fold: [1, 2]}", "[{rate: 1, fold: 1}, {rate: 1, fold: 2}, {rate: 2, fold: 1}, {rate: 2, fold: 2}]"
	for name, c := range map[string]struct {
		logFormat uint32
		each      string
		losses    []string
		want      string
	}{
		"grid":                  {12, grid, []string{"1", "9", "3", "4"}, "2 3.5"},
		"list":                  {12, list, []string{"1", "9", "3", "4"}, "2 3.5"},
		"a fold has failed":     {12, grid, []string{"1", "", "3", "4"}, "2 3.5"},
		"a fold has diverged":   {12, grid, []string{"1", `"NaN"`, "3", "4"}, "2 3.5"},
		"a run of format 11":    {11, grid, []string{"1", "9", "3", "4"}, "1 1"},
		"no variable is fold":   {12, "{rate: [1, 2], size: [1, 2]}", []string{"1", "9", "3", "4"}, "1 1"},
		"no complete candidate": {12, grid, []string{"1", "", "", "4"}, " "},
	} {
		step := crossValidate(t, c.logFormat, c.each, c.losses...)
		rate, _ := childOutput(step, "best.each.rate")
		loss, _ := childOutput(step, "best.loss")
		if got := rate + " " + loss; got != c.want || (step.State == weirv1.StepState_STEP_STATE_SUCCEEDED) != (rate != "") {
			t.Errorf("%s: got the rate and loss %q in the state %v, want %q", name, got, step.State, c.want)
		}
		if warning := RankingWarning(step.Children); warning != "" {
			t.Errorf("%s: %s", name, warning)
		}
	}
}

func TestLargeCrossValidationFails(t *testing.T) {
	step := crossValidate(t, 12, "{rate: 1..600, fold: [1, 2]}")
	if step.State != weirv1.StepState_STEP_STATE_FAILED {
		t.Errorf("the step is %v", step.State)
	}
}

func TestWrongRankingsAreRefused(t *testing.T) {
	const body = `steps: {
		split: {operator: split, with: {data: "${inputs.data}", label: y, folds: 2, fold: "${each.%[1]s}"}},
		train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, learning_rate: 0.1}}}}`
	for fields, want := range map[string]string{
		"each: {k: [1, 2]}, best: lowest train.loss, " + fmt.Sprintf(body, "k"):        "would select the easiest fold",
		"each: {fold: [1, 2]}, search: {draws: 1}, " + fmt.Sprintf(body, "fold"):       "can leave out folds",
		"each: {fold: [1, 2]}, best: highest train.loss, " + fmt.Sprintf(body, "fold"): "would select the worst run",
	} {
		steps := "  cv: {" + strings.ReplaceAll(fields, "\n\t\t", " ") + "}"
		if _, err := compileSplits(steps); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", steps, err, want)
		}
		stored := &weirv1.Run{Spec: splitsHeader + steps, Inputs: map[string]string{"data": `"/data/a.csv"`}}
		if _, err := CompileRun(stored, stored, nil); err != nil {
			t.Errorf("a stored run is unreadable: %v", err)
		}
	}
}
