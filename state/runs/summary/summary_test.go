package summary

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
)

// trainedRun returns a run that trained with a learning rate and was evaluated on a selection of records.
func trainedRun(rate, selection string) *weirv1.Run {
	return &weirv1.Run{
		Workflow: "digits", Inputs: map[string]string{"rate": rate, "data": `"/a.csv"`},
		Files: []*weirv1.InputFile{{Path: "/a.csv", Sha256: "1234"}},
		Steps: []*weirv1.Step{
			{Name: "split", Operator: "split", Config: `{"data":"/a.csv","label":"y","missing":null}`, Outputs: map[string]string{
				"records": "100", "train": `{"files":[],"schema":{}}`, "note": `"5"`, "ok": "true", "none": "null",
			}},
			{Name: "train", Operator: "train", Config: `{"data":{"files":[],"schema":{"features":["a"]}},"optimizer":{"name":"sgd","rate":` + rate + `},"model":{"layers":[{"units":3}]}}`},
			{
				Name: "evaluate", Operator: "evaluate", Config: `{"data":{"files":[{"path":"/somewhere/` + rate + `","sha256":"1234"}],"schema":{},"selection":` + selection + `,"records":20}}`,
				Outputs: map[string]string{"auc": "0.98765432"},
			},
			{Name: "export", Operator: "export", Config: `{"model":"${steps.train.model}"}`},
		},
	}
}

func TestSettingsAndMetricsOfARun(t *testing.T) {
	s := Of(trainedRun("0.1", `{"seed":1}`))
	want := map[string]string{
		"rate": "0.1", "data": `"/a.csv"`, "split.data": `"/a.csv"`, "split.label": `"y"`,
		"train.optimizer.name": `"sgd"`, "train.optimizer.rate": "0.1", "train.model.layers": `[{"units":3}]`,
	}
	if !maps.Equal(s.Params, want) {
		t.Errorf("settings are %v", s.Params)
	}
	if !maps.Equal(s.Metrics, map[string]float64{"split.records": 100, "evaluate.auc": 0.98765432}) {
		t.Errorf("metrics are %v", s.Metrics)
	}
}

func TestValuesOfALoopAreSettings(t *testing.T) {
	s := Of(&weirv1.Run{Around: map[string]string{"each.rate": "0.1", "steps.split.train": `{"$object":"1"}`, "steps.split.records": "5"}})
	if !maps.Equal(s.Params, map[string]string{"each.rate": "0.1"}) {
		t.Errorf("settings are %v", s.Params)
	}
}

func TestNumberingOfAForkIsNoSetting(t *testing.T) {
	s := Of(&weirv1.Run{Steps: []*weirv1.Step{{Name: "fit", Config: `{"processes":2,"fork":{"numbering":2}}`}}})
	if !maps.Equal(s.Params, map[string]string{"fit.processes": "2"}) {
		t.Errorf("settings are %v", s.Params)
	}
}

func TestShortNames(t *testing.T) {
	values := map[string]int{"rate": 1, "train.optimizer.rate": 2, "train.epochs": 3, "a.units": 4, "b.units": 5}
	for name, want := range map[string]string{
		"rate": "rate", "optimizer.rate": "train.optimizer.rate", "epochs": "train.epochs", "units": "", "ochs": "", "b.units": "b.units",
	} {
		if got, _ := Find(values, name); got != want {
			t.Errorf("%s resolves to %q, want %q", name, got, want)
		}
	}
}

// A loop passes its values to steps, so a run has them under two names.
func TestFindAcceptsEqualDuplicates(t *testing.T) {
	values := map[string]string{"each.rate": "0.1", "train.optimizer.rate": "0.1", "a.units": "8", "b.units": "16"}
	if got, ok := Find(values, "rate"); got != "each.rate" || !ok {
		t.Errorf("rate means %q", got)
	}
	if got, ok := Find(values, "units"); ok {
		t.Errorf("units means %q, but there are two", got)
	}
}

func compare(t *testing.T, runs ...*weirv1.Run) *weirv1.CompareRunsResponse {
	t.Helper()
	c, err := Compare(runs, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestComparisonShowsDifferences(t *testing.T) {
	one, same, other := trainedRun("0.1", `{"seed":1}`), trainedRun("0.2", `{"seed":1}`), trainedRun("0.2", `{"seed":2}`)
	c := compare(t, one, same)
	if len(c.Settings) != 1 || c.Settings[0].Name != "rate" || !slices.Equal(c.Settings[0].Values, []string{"0.1", "0.2"}) || !c.Settings[0].Numeric {
		t.Errorf("runs with two rates differ in %v", c.Settings)
	}
	if len(c.Data) > 0 || len(c.Warnings) > 0 || !strings.HasSuffix(c.Sentence, "Parameters that differ: rate (0.1 and 0.2).") {
		t.Errorf("runs with two rates: %v", c)
	}
	c = compare(t, one, other)
	if len(c.Data) != 1 || len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "different files or splits") {
		t.Errorf("runs that were scored on other records: %v", c)
	}
	if strings.Contains(c.Sentence, "better") || strings.Contains(c.Sentence, "same auc") {
		t.Errorf("scores of different records are compared: %s", c.Sentence)
	}
	if c.Metric != "evaluate.auc" || c.Metrics[0].Name != c.Metric || c.Metrics[0].Values[0] != 0.98765432 {
		t.Errorf("compared by %s, metrics are %v", c.Metric, c.Metrics)
	}
}

func TestMetricsOfDifferentLabelsAreNotCompared(t *testing.T) {
	run := func(label string) *weirv1.Run {
		r := trainedRun("0.1", `{"seed":1}`)
		r.Steps[2].Config = edit.First(`{"label":"`+label+`",`+r.Steps[2].Config[1:], `"schema":{}`, `"schema":{"label":"click"}`)
		return r
	}
	if c := compare(t, run(""), run("click")); len(c.Warnings) > 0 {
		t.Errorf("the first label, by default and by name: got %q", c.Warnings)
	}
	if c := compare(t, run(""), run("buy")); len(c.Warnings) != 1 || !strings.Contains(c.Warnings[0], "different labels") {
		t.Errorf("two labels: got %q", c.Warnings)
	}
}

// scoredRun returns a trial of a sweep with the given accuracy.
func scoredRun(number int, accuracy string, inputs map[string]string) *weirv1.Run {
	run := &weirv1.Run{Number: uint64(number), Workflow: "digits", Inputs: inputs, Steps: []*weirv1.Step{{Name: "evaluate", Outputs: map[string]string{}}}}
	if accuracy != "" {
		run.Steps[0].Outputs["accuracy"] = accuracy
	}
	return run
}

func TestComparisonNamesTheBest(t *testing.T) {
	for _, c := range []struct {
		name, want string
		runs       []*weirv1.Run
	}{
		{"two", "Run 2 is better: accuracy 0.9 vs. 0.8. Parameters that differ: rate (1 and 2).", []*weirv1.Run{
			scoredRun(1, "0.8", map[string]string{"rate": "1"}), scoredRun(2, "0.9", map[string]string{"rate": "2"}),
		}},
		{"equal ones", "All runs have the same accuracy. The runs have the same parameters and data.", []*weirv1.Run{scoredRun(1, "0.8", nil), scoredRun(2, "0.8", nil)}},
		{"one that has not ended", "Run 3 is the best of 3: accuracy 0.9. 1 run has no accuracy. The runs have the same parameters and data.", []*weirv1.Run{
			scoredRun(1, "0.8", nil), scoredRun(2, "", nil), scoredRun(3, "0.9", nil),
		}},
	} {
		if got := compare(t, c.runs...).Sentence; got != c.want {
			t.Errorf("%s: %s\nwant: %s", c.name, got, c.want)
		}
	}
	if _, err := Compare([]*weirv1.Run{scoredRun(1, "0.8", nil)}, Options{Metric: "f1"}); err == nil || !strings.Contains(err.Error(), "evaluate.accuracy") {
		t.Errorf("a metric that no run has: %v", err)
	}
}

// The settings that affect the score rank first, whether they are categorical or have a different value in each run.
func TestImportantSettingsRankFirst(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 1))
		var runs []*weirv1.Run
		for i := range 100 {
			rate, units, seed := math.Exp(-7*random.Float64()), 16<<random.IntN(4), random.IntN(1_000_000)
			kind := []string{"sgd", "adam"}[random.IntN(2)]
			accuracy := 0.9 - 0.02*math.Pow(math.Log(rate)+3, 2) + 0.001*float64(units) + 0.01*random.Float64()
			runs = append(runs, scoredRun(i+1, fmt.Sprint(accuracy), map[string]string{
				"rate": fmt.Sprint(rate), "units": fmt.Sprint(units), "shuffle": fmt.Sprint(seed), "kind": fmt.Sprintf("%q", kind),
			}))
		}
		c := compare(t, runs...)
		first := []string{c.Settings[0].Name, c.Settings[1].Name}
		slices.Sort(first)
		if !slices.Equal(first, []string{"rate", "units"}) || c.Settings[0].GetExplains() < 0.3 {
			t.Errorf("seed %d: the top settings are %s (%.2f) and %s (%.2f)", seed, c.Settings[0].Name, c.Settings[0].GetExplains(), c.Settings[1].Name, c.Settings[1].GetExplains())
		}
		sum := 0.0
		for _, s := range c.Settings {
			sum += s.GetExplains()
		}
		if sum > 1 {
			t.Errorf("seed %d: all settings together explain %.2f", seed, sum)
		}
		for _, s := range c.Settings[2:] {
			if s.GetExplains() > 0.15 {
				t.Errorf("seed %d: irrelevant setting %s has importance %.2f", seed, s.Name, s.GetExplains())
			}
		}
	}
}

func TestMainMetric(t *testing.T) {
	step := func(name string, outputs map[string]string) *weirv1.Step {
		return &weirv1.Step{Name: name, Outputs: outputs}
	}
	scored := step("evaluate", map[string]string{"records": "20", "accuracy": "0.9", "log_loss": "0.3"})
	split := &weirv1.Step{Name: "split", Operator: "split", Outputs: map[string]string{"records": "3", "merged_values": "0"}}
	trial := func(loss string) *weirv1.Child {
		return &weirv1.Child{State: weirv1.RunState_RUN_STATE_SUCCEEDED, Outputs: map[string]string{"evaluate.log_loss": loss}}
	}
	loop := &weirv1.Step{Name: "trial", Children: &weirv1.Children{Loop: true, Best: "lowest", Score: "evaluate.log_loss", List: []*weirv1.Child{trial("0.4"), trial("0.2")}}}
	for _, c := range []struct {
		name, want string
		lower      bool
		steps      []*weirv1.Step
	}{
		{"a common metric", "evaluate.accuracy", false, []*weirv1.Step{scored}},
		{"a quantile model", "evaluate.pinball_loss", true, []*weirv1.Step{step("evaluate", map[string]string{"rmse": "3", "pinball_loss": "1"})}},
		{"a metric used in a condition", "evaluate.log_loss", true, []*weirv1.Step{scored, {Name: "deploy", When: "steps.evaluate.log_loss < 0.5"}}},
		{"the metric of a baseline", "evaluate.log_loss", true, []*weirv1.Step{scored, {Name: "deploy", When: "steps.evaluate.beats_baseline"}}},
		{"a condition on a number of records", "evaluate.accuracy", false, []*weirv1.Step{scored, {Name: "deploy", When: "steps.evaluate.records > 10"}}},
		{"a custom metric of a command", "fit.sharpness", false, []*weirv1.Step{step("fit", map[string]string{"sharpness": "3", "rows": "7", "elapsed_seconds": "9"})}},
		{"the loss of a user's program", "fit.val_loss", true, []*weirv1.Step{step("fit", map[string]string{"val_loss": "3", "a": "7"})}},
		{"the best run of a loop", "trial.evaluate.log_loss", true, []*weirv1.Step{split, loop}},
		{"an operator's integer outputs", "", false, []*weirv1.Step{split}},
		{"counts alone", "", false, []*weirv1.Step{step("split", map[string]string{"records": "3"})}},
	} {
		s := Of(&weirv1.Run{Steps: c.steps})
		if s.MainMetric != c.want || s.MainMetricLower != c.lower {
			t.Errorf("%s: %q (lower is better: %v), want %q", c.name, s.MainMetric, s.MainMetricLower, c.want)
		}
	}
	if got := Of(&weirv1.Run{Steps: []*weirv1.Step{split, loop}}).Metrics["trial.evaluate.log_loss"]; got != 0.2 {
		t.Errorf("sweep with losses 0.4 and 0.2: got %v, want 0.2", got)
	}
}

// A model's layers are one setting. A value that an input supplies to a layer is shown once, under the input's name.
func TestInputValuesAreComparedOnce(t *testing.T) {
	run := func(units, activation string) *weirv1.Run {
		return &weirv1.Run{Inputs: map[string]string{"units": units}, Steps: []*weirv1.Step{{
			Name: "train", Config: `{"model":{"layers":[{"units":` + units + `,"activation":"` + activation + `"},{"units":2}]}}`,
		}}}
	}
	for _, c := range []struct {
		name string
		runs []*weirv1.Run
		want []string
	}{
		{"the input alone", []*weirv1.Run{run("8", "relu"), run("16", "relu")}, []string{"units"}},
		{"more of a layer", []*weirv1.Run{run("8", "relu"), run("16", "tanh")}, []string{"units", "train.model.layers"}},
	} {
		var names []string
		for _, s := range compare(t, c.runs...).Settings {
			names = append(names, s.Name)
		}
		slices.Sort(names)
		if !slices.Equal(names, slices.Sorted(slices.Values(c.want))) {
			t.Errorf("%s: the runs differ in %v, want %v", c.name, names, c.want)
		}
	}
}
