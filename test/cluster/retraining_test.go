package cluster_test

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/model"
)

// costs returns the records of a day. The cost of the channel app rises from day to day.
func costs(day int) (lines []string) {
	r := rand.New(rand.NewPCG(uint64(day), 1))
	for range 150 {
		x, channel := r.NormFloat64(), r.IntN(2)
		lines = append(lines, fmt.Sprintf("%d,%s,%.4f,%.2f", day, []string{"web", "app"}[channel], x, 50+4*x+float64(channel*day)+r.NormFloat64()))
	}
	return lines
}

// costsInput writes a table, and returns its path as the value of an input.
func costsInput(t *testing.T, lines []string) string {
	path := filepath.Join(t.TempDir(), "costs.csv")
	if err := os.WriteFile(path, []byte("day,channel,x,cost\n"+strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return strconv.Quote(path)
}

// retraining is a cluster that runs workflows on tables.
type retraining struct {
	*cluster
	api *control.Client
}

func newRetraining(t *testing.T) retraining {
	c := newCluster(t, 1)
	c.startNode("n1")
	return retraining{c, c.client(secret)}
}

func (c retraining) request(steps string, tables map[string][]string) *weirv1.SubmitRunRequest {
	spec, inputs := "apiVersion: weir/v1\nkind: Workflow\nname: costs\ninputs:\n", make(map[string]string)
	for name, lines := range tables {
		spec, inputs[name] = spec+"  "+name+": {type: file}\n", costsInput(c.t, lines)
	}
	return &weirv1.SubmitRunRequest{Spec: spec + "steps:" + steps, Inputs: inputs, OwnFolders: true}
}

// fail returns the step at which a workflow fails, and the message.
func (c retraining) fail(steps string, tables map[string][]string) string {
	c.t.Helper()
	failure := c.runToEnd(c.api, c.request(steps, tables), weirv1.RunState_RUN_STATE_FAILED).Failure
	return failure.Step + ": " + failure.Message
}

// run returns the outputs and the notes of a workflow's steps.
func (c retraining) run(steps string, tables map[string][]string) (outputs map[string]string, notes string) {
	c.t.Helper()
	run := c.runToEnd(c.api, c.request(steps, tables), weirv1.RunState_RUN_STATE_SUCCEEDED)
	outputs = make(map[string]string)
	for _, step := range run.Steps {
		for name, value := range step.Outputs {
			outputs[step.Name+"."+name] = value
		}
		if warnings := step.Outputs["notes"]; warnings != "" {
			notes += step.Name + ": " + strings.Join(decode[[]string](c.t, warnings), "\n") + "\n"
		}
	}
	return outputs, notes
}

func decode[T any](t *testing.T, output string) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(output), &value); err != nil {
		t.Fatalf("output %q: %v", output, err)
	}
	return value
}

const refitSteps = `
  split: {operator: split, with: {data: "${inputs.data}", label: cost, predict: number, categories: [channel], validation: 0.2, holdout_rows: last}}
  train:
    operator: train
    with: {data: "${steps.split.train}", validation: "${steps.split.validation}", patience: 3, MODEL}
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
  refit: {operator: train, with: {refit: "${steps.train.model}", data: "${steps.split.all}"}}
  export: {operator: export, with: {model: "${steps.refit.model}", name: costs}}
`

// A refit is the model that a user gets by hand, with a split that holds out nothing and the length that validation
// selected. The registry attributes the evaluation to the earlier model.
func TestRefitEqualsTrainingOnAllRecords(t *testing.T) {
	t.Parallel()
	const byHand = `
  split: {operator: split, with: {data: "${inputs.data}", label: cost, predict: number, categories: [channel], holdout: 0}}
  train: {operator: train, with: {data: "${steps.split.train}", MODEL}}
`
	synctest.Test(t, func(t *testing.T) {
		c, tables := newRetraining(t), map[string][]string{"data": append(costs(1), costs(2)...)}
		for _, kind := range []struct {
			settings string
			limit    int
			growth   float64
		}{
			{"model: {trees: {leaves: 4, learning_rate: 0.5, rounds: %d}}", 500, math.Sqrt(300.0 / 180)},
			{"optimizer: {name: adam, learning_rate: 0.1}, epochs: %d, replicas: 2", 60, 1},
		} {
			got, _ := c.run(edit.First(refitSteps, "MODEL", fmt.Sprintf(kind.settings, kind.limit)), tables)
			evaluated := decode[model.Trained](t, got["train.model"])
			if evaluated.Selected < 2 || evaluated.Selected >= kind.limit {
				t.Fatalf("validation selected %d of %d", evaluated.Selected, kind.limit)
			}
			length := int(math.Round(float64(evaluated.Selected) * kind.growth))
			if want, _ := c.run(edit.First(byHand, "MODEL", fmt.Sprintf(kind.settings, length)), tables); got["refit.digest"] != want["train.digest"] {
				t.Errorf("%s: the refit has the digest %s, want %s", kind.settings, got["refit.digest"], want["train.digest"])
			}

			api := c.api.Control()
			report, err := api.GetReport(t.Context(), &weirv1.GetReportRequest{Model: "costs"})
			if err != nil || report.RefitOf != evaluated.Digest || report.Step != "evaluate" {
				t.Fatalf("the version has the report of %q, want %s: %v", report.GetRefitOf(), evaluated.Digest, err)
			}
			list, err := api.ListModels(t.Context(), &weirv1.ListModelsRequest{Model: "costs"})
			if err != nil {
				t.Fatal(err)
			}
			for _, v := range list.Versions {
				if v.Version == report.Version && (v.RefitOf != evaluated.Digest || v.Score != decode[float64](t, got["evaluate.rmse"])) {
					t.Errorf("version: %v", v)
				}
			}
			run := strconv.FormatUint(report.Run, 10)
			if points, err := api.ListPoints(t.Context(), &weirv1.ListPointsRequest{Run: run}); points.GetStep() != "train" {
				t.Errorf("the metrics are those of step %q: %v", points.GetStep(), err)
			}
			if profile, err := api.GetProfile(t.Context(), &weirv1.GetProfileRequest{Run: run}); profile.GetStep() != "train" {
				t.Errorf("the profile is that of step %q: %v", profile.GetStep(), err)
			}
		}
		_, notes := c.run(`
  evaluate: {operator: evaluate, with: {data: "${inputs.data}", model: costs@latest}}`, tables)
		if !strings.Contains(notes, "costs was trained on 300 of the 300 records") {
			t.Errorf("an evaluation on the training records has the notes %q", notes)
		}
	})
}

func TestRefitKeepsDecisionThreshold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newRetraining(t)
		got, _ := c.run(`
  split: {operator: split, with: {data: "${inputs.data}", label: channel, validation: 0.2}}
  train: {operator: train, with: {data: "${steps.split.train}", model: {trees: {rounds: 5}}}}
  threshold: {operator: decision_threshold, with: {data: "${steps.split.validation}", model: "${steps.train.model}", min_recall: 0.9, positive: web}}
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.threshold.model}"}}
  refit: {operator: train, with: {refit: "${steps.threshold.model}", data: "${steps.split.all}"}}
  export: {operator: export, with: {model: "${steps.refit.model}", name: channels}}`, map[string][]string{"data": costs(3)})
		if d := decode[model.Trained](t, got["refit.model"]).Decision; d == nil || d.Threshold != decode[float64](t, got["threshold.threshold"]) {
			t.Errorf("the refit has the decision %+v, want the threshold %s", d, got["threshold.threshold"])
		}
		if got["export.refit_of"] != got["evaluate.model_digest"] {
			t.Errorf("the version carries the evaluation of %s, want %s", got["export.refit_of"], got["evaluate.model_digest"])
		}
	})
}

// Each night trains on the last seven days, and tests on a sample of them. The champion was refitted on the whole window
// of an earlier night, so only the days since then are fair.
func TestCompareLeavesOutTrainingRecordsOfMovingWindow(t *testing.T) {
	t.Parallel()
	const night = `
  split: {operator: split, with: {data: "${inputs.train}", test: "${inputs.test}", label: cost, predict: number, categories: [channel]}}
  train: {operator: train, with: {data: "${steps.split.train}", model: {trees: {rounds: 20, leaves: 8, learning_rate: 0.3}}}}
  compare: {operator: compare, with: {data: "${steps.split.test}", model: "${steps.train.model}", against: costs@champion or none}}
  fair: {operator: compare, with: {data: "${inputs.unseen}", model: "${steps.train.model}", against: costs@champion or none}}
  refit: {operator: train, when: steps.compare.better, with: {refit: "${steps.train.model}", data: "${steps.split.all}"}}
  export: {operator: export, with: {model: "${steps.refit.model}", name: costs, alias: champion}}`
	synctest.Test(t, func(t *testing.T) {
		c, championDay, promotions := newRetraining(t), 0, 0
		for last := 7; last < 17; last++ {
			tables := make(map[string][]string)
			for day := last - 6; day <= last; day++ {
				tables["test"], tables["train"] = append(tables["test"], costs(day)[:40]...), append(tables["train"], costs(day)[40:]...)
				if day > championDay {
					tables["unseen"] = append(tables["unseen"], costs(day)[:40]...)
				}
			}
			got, notes := c.run(night, tables)
			leftOut := len(tables["test"]) - len(tables["unseen"])
			if got["compare.left_out"] != strconv.Itoa(leftOut) || got["fair.left_out"] != "0" || got["compare.records"] != got["fair.records"] {
				t.Errorf("day %d: %s records are scored and %s left out, want %d left out", last, got["compare.records"], got["compare.left_out"], leftOut)
			}
			want := fmt.Sprintf("compare: the baseline was trained on %d of the 280 records", leftOut)
			if strings.Contains(notes, want) != (leftOut > 0) || strings.Count(notes, "trained on") != min(leftOut, 1) {
				t.Errorf("day %d: notes: %s", last, notes)
			}
			for _, name := range []string{"score", "score_against", "low", "high"} {
				if championDay > 0 && math.Abs(decode[float64](t, got["compare."+name])-decode[float64](t, got["fair."+name])) > 1e-5 {
					t.Errorf("day %d: %s is %s, but %s on the unseen records", last, name, got["compare."+name], got["fair."+name])
				}
			}
			if got["compare.better"] == "true" {
				championDay, promotions = last, promotions+1
			}
		}
		if promotions < 3 || promotions == 10 {
			t.Errorf("%d promotions; the test needs champions of several ages", promotions)
		}
	})
}

func TestCompareReportsRecordsThatItCannotLeaveOut(t *testing.T) {
	t.Parallel()
	const train = `
  split: {operator: split, with: {data: "${inputs.data}", label: cost, predict: number, categories: [channel], holdout: 0}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adam, learning_rate: 0.1}, from: costs@latest or none}}
  export: {operator: export, with: {model: "${steps.train.model}", name: costs}}`
	const compare = `
  compare: {operator: compare, with: {data: "${inputs.data}", model: costs@2, against: costs@1}}`
	synctest.Test(t, func(t *testing.T) {
		c := newRetraining(t)
		c.run(train, map[string][]string{"data": costs(1)})
		c.run(train, map[string][]string{"data": costs(9)})
		got, notes := c.run(compare, map[string][]string{"data": costs(9)})
		if got["compare.better"] != "false" || decode[float64](t, got["compare.low"]) <= 0 ||
			!strings.Contains(notes, "the new model was trained on 150 of the 150 records, which cannot be left out") {
			t.Errorf("on the new model's training records: better is %s, low is %s; %s", got["compare.better"], got["compare.low"], notes)
		}
		// The second version continues the first, so it has seen that one's records too.
		got, notes = c.run(compare, map[string][]string{"data": append(costs(1)[:30], costs(10)...)})
		if got["compare.better"] != "true" || got["compare.left_out"] != "30" || !strings.Contains(notes, "the new model was trained on 30 of the 180") {
			t.Errorf("on records of the base: better is %s, %s are left out; %s", got["compare.better"], got["compare.left_out"], notes)
		}
	})
}

// addTeam adds a second team, after which a task can read only what its settings refer to.
func (c retraining) addTeam() {
	orFatal(c.api.Control().ChangeTeam(control.WithFullValues(c.t.Context()), &weirv1.ChangeTeamRequest{Team: "vision"}))(c.t)
}

func TestWarmStartUnderAnotherNameKnowsTheRecordsOfItsBase(t *testing.T) {
	t.Parallel()
	const split = `
  split: {operator: split, with: {data: "${inputs.data}", label: cost, predict: number, categories: [channel], holdout: 0}}`
	const base = `
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adam, learning_rate: 0.1}}}
  export: {operator: export, with: {model: "${steps.train.model}", name: costs}}`
	const tuned = `
  first: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adam, learning_rate: 0.1}, from: costs@1}}
  second: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adam, learning_rate: 0.1}, from: "${steps.first.model}", again: true}}
  export: {operator: export, with: {model: "${steps.second.model}", name: tuned}}`
	const evaluate = `
  evaluate: {operator: evaluate, with: {data: "${inputs.data}", model: tuned@1}}`
	synctest.Test(t, func(t *testing.T) {
		c := newRetraining(t)
		c.addTeam()
		c.run(split+base, map[string][]string{"data": costs(1)})
		if _, notes := c.run(split+tuned, map[string][]string{"data": costs(2)}); strings.Contains(notes, "export:") {
			t.Errorf("the warm start has the notes %q", notes)
		}
		_, notes := c.run(evaluate, map[string][]string{"data": append(costs(1)[:30], costs(3)...)})
		if !strings.Contains(notes, "was trained on 30 of the 180") {
			t.Errorf("on records of the base, the notes are %q", notes)
		}
	})
}

func TestExportRefusesARuinedRefit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newRetraining(t)
		c.addTeam()
		for _, settings := range []string{"model: {trees: {leaves: 4, learning_rate: 0.5, rounds: 10}}", "optimizer: {name: adam, learning_rate: 0.1}, epochs: 10"} {
			steps := edit.First(refitSteps, "MODEL", settings)
			if _, notes := c.run(steps, map[string][]string{"data": costs(1)}); strings.Contains(notes, "export:") {
				t.Errorf("%s: a healthy refit has the notes %q", settings, notes)
			}
			failure := c.fail(steps, map[string][]string{"data": append(costs(1), "1,web,0.5,1000000")})
			if !strings.Contains(failure, "export: the refit is much worse") {
				t.Errorf("%s: with an extreme label in the test set, the failure is %q", settings, failure)
			}
		}
	})
}

func TestRecordsAreRecognizedInAnotherExport(t *testing.T) {
	t.Parallel()
	const night = `
  split: {operator: split, with: {data: "${inputs.data}", label: cost, predict: number, holdout_rows: last}}
  train: {operator: train, with: {data: "${steps.split.train}", model: {trees: {rounds: 2}}}}
  compare: {operator: compare, with: {data: "${steps.split.test}", model: "${steps.train.model}", against: NAME@latest or none}}
  export: {operator: export, with: {model: "${steps.train.model}", name: NAME}}`
	// table numbers its records from 0 in the first column. Its test set is the last fifth.
	table := func(record func(i int) string, first, last int) map[string][]string {
		var lines []string
		for i := range 100 {
			lines = append(lines, fmt.Sprintf("%d,1,%s", i, record(first+(last-first)*i/99)))
		}
		return map[string][]string{"data": lines}
	}
	synctest.Test(t, func(t *testing.T) {
		c := newRetraining(t)
		steps := strings.ReplaceAll(night, "NAME", "distinct")
		c.run(steps, table(func(i int) string { return fmt.Sprintf("-0.0,%d", i) }, 0, 99))
		// The test set has the records 89 down to 70, of which the first model was trained on those below 80.
		if got, notes := c.run(steps, table(func(i int) string { return fmt.Sprintf("0,%d", i) }, 169, 70)); got["compare.left_out"] != "10" {
			t.Errorf("with new row numbers and unsigned zeros, %s records are left out, want 10; %s", got["compare.left_out"], notes)
		}

		steps = strings.ReplaceAll(steps, "distinct", "few")
		few := func(i int) string { return fmt.Sprintf("%d,%d", i%2, i%3) }
		c.run(steps, table(few, 0, 99))
		if _, notes := c.run(steps, table(few, 1, 100)); !strings.Contains(notes, "too few distinct records to detect whether the baseline") {
			t.Errorf("with six distinct records, the notes are %q", notes)
		}
	})
}
