package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/jobgen"
	"github.com/weir-ml/weir/test/python"
)

// curveSweep has three trials, which log the curves in their loop values. The first overfits, and the last diverges.
const curveSweep = workflowHead + `steps:
  trial:
    each: ["5 1 4", "5 3 2", "5 0.5 NaN"]
    best: %s
    operator: command
    cache: true
    with:
      code: none
      command: [sh, -c, 'for v in ${each}; do echo "{\"loss\": $v}"; done > $WEIR_METRICS']
  after:
    operator: command
    with: {code: none, command: [echo, "the winner is ${steps.trial.best.each}"]}
`

func TestBestRanksByLastValuesOrByCurves(t *testing.T) {
	t.Parallel()
	c, spec := newCluster(t), filepath.Join(t.TempDir(), "sweep.yaml")
	submit := func(best string, succeeds bool, wanted ...string) {
		t.Helper()
		c.mustExit(t, succeeds, "submit --watch "+writeTestFile(t, spec, fmt.Sprintf(curveSweep, best)), wanted...)
	}
	submit("lowest loss", true, "reached a better loss during training (0.5 against 2)", "write 'best: lowest min(loss)'")
	c.mustExit(t, true, "run logs 1", "the winner is 5 3 2")

	submit("lowest min(loss)", true, "wins by min(loss)", "ends with a better loss (2 against 4)") // The step cache has the curves.
	c.mustExit(t, true, "run logs 5", "the winner is 5 1 4")
	c.mustExit(t, true, "run compare 5", "min(loss)")
	submit("lowest max(loss)", false, "max(loss) is the worst value of the curve; write 'best: lowest min(loss)'")
}

// specBesideTrials returns the path for a workflow whose code is a copy of testdata/scores.
func specBesideTrials(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "scores"))); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "sweep.yaml")
}

const writersSweep = workflowHead + `steps:
  trial:
    each: [{fit: 0.125, holdout: 3}, {fit: 0.25, holdout: 0.5}]
    best: lowest %s
    at_most: 1
    operator: command
    cache: true
    with: {command: [python3, writers.py, "${each.fit}", "${each.holdout}"], reproducible: true}
`

func TestPythonTensorBoardWritersGetTheirOwnMetrics(t *testing.T) {
	t.Parallel()
	c := newCluster(t, hubEnvironment(t, python.With(t, "torch", "tensorboard"))...)
	spec := specBesideTrials(t)
	const problem = `"error" mixes the values of several TensorBoard writers; use one of their own metrics: fit/error, holdout/error`
	c.mustExit(t, false, "submit --watch "+writeTestFile(t, spec, fmt.Sprintf(writersSweep, "error")), problem)
	c.mustExit(t, true, "run show 2", "trial.fit/error 0.125", "trial.holdout/error 3", "a mix of fit/error and holdout/error", "trial.rate 0.1")

	c.mustExit(t, true, "submit --watch "+writeTestFile(t, spec, fmt.Sprintf(writersSweep, "holdout/error")))
	if shown := c.outputOrFail(t, "run", "show", "last"); !strings.Contains(shown, "best holdout/error 0.5") || strings.Contains(shown, "mixes") {
		t.Errorf("want the second trial to win without a warning:\n%s", shown)
	}
	// The first writer has logged 0 before the second one used the tag.
	c.mustExit(t, true, "submit --watch "+writeTestFile(t, spec, fmt.Sprintf(writersSweep, "min(fit/error)")))
	c.mustExit(t, true, "run show last", "best min(fit/error) 0:")
}

// sweepCase is a sweep over testdata/scores/fit.py.
type sweepCase struct {
	framework, keeps string
	// score is what 'best' minimizes.
	score string
	// isPlain turns off 'reproducible', so that Weir sees only what the script or its callback reports.
	isPlain bool
	trials  []trialCase
}

type trialCase struct {
	Rate float64 `json:"rate"`
	// NaNAt and KillAt are the batches at which the trial diverges and is killed, or 0.
	NaNAt  int `json:"nan"`
	KillAt int `json:"kill"`
	// Number keeps the loop values distinct, and names the file that records the kill.
	Number int `json:"number"`
}

// With slowRate, the validation loss falls until the end. With overfittingRate, it gets lower, and then ends higher.
const slowRate, overfittingRate = 0.002, 0.04

// keptModels lists the ways in which a script can choose the model that it saves. The quick test has the first three.
var keptModels = []struct{ framework, keeps string }{
	{"loop", "copied"},
	{"lightning", "best"},
	{"trainer", "restored"},
	{"loop", "best"},
	{"loop", "restored"},
	{"loop", "unevaluated"},
	{"loop", "last"},
	{"loop", "both"},
	{"lightning", "last"},
	{"lightning", "both"},
	{"trainer", "last"},
	{"trainer", "untrained"},
}

// isRecognized reports whether Weir must find the score of the saved model, so that no warning excuses a wrong winner.
func (s sweepCase) isRecognized() bool {
	if s.isPlain {
		return s.framework == "trainer" || s.keeps == "last"
	}
	return s.keeps != "unevaluated" && s.keeps != "untrained"
}

func generateSweep(seed uint64, index int) sweepCase {
	random, kept := rand.New(rand.NewPCG(seed, uint64(index))), keptModels[index%len(keptModels)]
	s := sweepCase{framework: kept.framework, keeps: kept.keeps, score: "fit.eval_loss"}
	s.isPlain = s.framework != "lightning" && s.keeps != "unevaluated" && s.keeps != "untrained" && random.IntN(4) == 0
	if random.IntN(4) == 0 {
		s.score = "min(fit.eval_loss)"
	}
	for i, rate := range []float64{slowRate, overfittingRate, overfittingRate} {
		trial := trialCase{Rate: math.Round(rate*(0.5+random.Float64())*1e5) / 1e5}
		if i == 2 {
			trial.NaNAt = 5 + random.IntN(28)
		}
		if !s.isPlain && random.IntN(2) == 0 {
			trial.KillAt = 2 + random.IntN(31)
		}
		s.trials = append(s.trials, trial)
	}
	random.Shuffle(len(s.trials), func(i, j int) { s.trials[i], s.trials[j] = s.trials[j], s.trials[i] })
	return s
}

const checkedSweep = workflowHead + `outputs:
  winner: ${steps.trial.best.each.number}
  scores: ${steps.trial.fit.eval_loss}
  losses: ${steps.trial.check.loss}
steps:
  trial:
    each: %[1]s
    best: lowest %[2]s
    steps:
      fit:
        operator: command
        restarts: 1
        resources: {memory: 1GiB}
        with:
          command: [python3, fit.py, %[3]s, %[4]s, "${each.rate}", "${each.nan}", "${each.kill}", "%[5]s/${each.number}"]
          %[6]s
          environment: {WEIR_CHECKPOINT_EVERY: "4"}
          files: {model: out}
      check:
        operator: command
        resources: {memory: 1GiB}
        with: {command: [python3, check.py, "${steps.fit.model}"]}
`

// sweepOutcome has the winner of a sweep, and for each trial its score and the independent loss of its saved model.
type sweepOutcome struct {
	winner         int
	scores, losses []float64
	warnings       []string
}

// writeSweep returns the workflow file of a sweep, whose trials record their kills in dir.
func writeSweep(t *testing.T, s sweepCase, dir string) string {
	t.Helper()
	for i := range s.trials {
		s.trials[i].Number = i
	}
	each, err := json.Marshal(s.trials)
	if err != nil {
		t.Fatal(err)
	}
	mode := "reproducible: true"
	if s.isPlain {
		mode = "checkpoints: shared"
	}
	text := fmt.Sprintf(checkedSweep, each, s.score, s.framework, s.keeps, dir, mode)
	return writeTestFile(t, specBesideTrials(t), text)
}

func (c *cluster) runSweep(t *testing.T, s sweepCase) sweepOutcome {
	t.Helper()
	dir := t.TempDir()
	run := c.mustSucceed(t, writeSweep(t, s, dir))
	var shown struct {
		Outputs struct {
			Winner         int
			Scores, Losses []any
		}
		Steps []struct{ Notes []string }
	}
	if err := json.Unmarshal([]byte(c.outputOrFail(t, "run", "show", run.ID, "-o", "json")), &shown); err != nil {
		t.Fatal(err)
	}
	if len(shown.Outputs.Losses) != len(s.trials) {
		t.Fatalf("not every trial has run:\n%s", c.outputOrFail(t, "run", "show", run.ID))
	}
	for i, trial := range s.trials {
		if shown.Outputs.Losses[i] == nil && trial.NaNAt == 0 { // A trial that has saved NaN weights fails.
			t.Errorf("trial %+v was not evaluated:\n%s", trial, c.outputOrFail(t, "run", "show", run.ID))
		}
		if killed, _ := filepath.Glob(filepath.Join(dir, strconv.Itoa(trial.Number))); (trial.KillAt > 0) != (len(killed) > 0) {
			t.Errorf("trial %+v: the kill did not follow the plan", trial)
		}
	}
	return sweepOutcome{shown.Outputs.Winner, numbersOrNaN(shown.Outputs.Scores), numbersOrNaN(shown.Outputs.Losses), shown.Steps[0].Notes}
}

func numbersOrNaN(values []any) (numbers []float64) {
	for _, value := range values {
		number, ok := value.(float64)
		if !ok {
			number = math.NaN()
		}
		numbers = append(numbers, number)
	}
	return numbers
}

// checkSweep runs a sweep, and checks that its winner has the best saved model. If Weir knows that it may not, the sweep
// must fail, unless it ranks by curves. A warning is enough in the other cases.
func (c *cluster) checkSweep(t *testing.T, s sweepCase) sweepOutcome {
	t.Helper()
	const tolerance = 1e-4 // The two evaluations add float32 values in different orders.
	if !s.isPlain && !s.isRecognized() && s.score == "fit.eval_loss" {
		c.mustExit(t, false, "submit --watch "+writeSweep(t, s, t.TempDir()), "cannot be ranked: step fit saved other weights")
		return sweepOutcome{}
	}
	o := c.runSweep(t, s)
	t.Logf("%+v: %+v", s, o)
	isBest := !math.IsNaN(o.losses[o.winner]) && !slices.ContainsFunc(o.losses, func(loss float64) bool { return loss < o.losses[o.winner]-tolerance })
	mustBeBest := s.isRecognized() && s.score == "fit.eval_loss"
	if math.IsNaN(o.losses[o.winner]) || (!isBest && (mustBeBest || len(o.warnings) == 0)) {
		t.Errorf("trial %d has won, but its saved model is not the best", o.winner)
	}
	for i, loss := range o.losses {
		agrees := math.Abs(o.scores[i]-loss) < tolerance || (math.IsNaN(o.scores[i]) && math.IsNaN(loss))
		if s.isRecognized() && !agrees {
			t.Errorf("trial %d has the score %v, but its saved model has the loss %v", i, o.scores[i], loss)
		}
		if !s.isPlain && !agrees && !strings.Contains(strings.Join(o.warnings, "\n"), "saved other weights") {
			t.Errorf("trial %d has the score %v and the loss %v, without a warning", i, o.scores[i], loss)
		}
	}
	return o
}

func TestPythonRestoredBestModelWinsItsSweep(t *testing.T) {
	t.Parallel()
	c := newCluster(t, hubEnvironment(t, python.With(t, "transformers", "accelerate"))...)
	trials := []trialCase{{Rate: slowRate}, {Rate: overfittingRate}}
	if o := c.checkSweep(t, sweepCase{framework: "trainer", keeps: "restored", score: "fit.eval_loss", trials: trials}); o.winner != 1 || len(o.warnings) > 0 {
		t.Errorf("want the overfitting trial to win without a warning, got %+v", o)
	}
	c.mustExit(t, true, "run show 3", "of the saved model")
}

func TestPythonSweepRanksTheBestOfSeveralModelsOrFails(t *testing.T) {
	t.Parallel()
	c := newCluster(t, hubEnvironment(t, python.With(t, "torch", "safetensors"))...)
	trials := []trialCase{{Rate: slowRate}, {Rate: overfittingRate}}
	if o := c.checkSweep(t, sweepCase{framework: "loop", keeps: "both", score: "fit.eval_loss", trials: trials}); o.winner != 1 || len(o.warnings) > 0 {
		t.Errorf("want the overfitting trial to win without a warning, got %+v", o)
	}
	c.mustExit(t, true, "run show 3 -o json", "unscored_models", "out/last.pt")
	c.checkSweep(t, sweepCase{framework: "loop", keeps: "unevaluated", score: "fit.eval_loss", trials: trials[:1]})
}

func TestPythonScoreOfUnchangedWeightsIsThatOfTheirSave(t *testing.T) {
	t.Parallel()
	c := newCluster(t, hubEnvironment(t, python.With(t, "torch"))...)
	const text = workflowHead + `steps:
  fit:
    operator: command
    resources: {memory: 1GiB}
    with: {command: [python3, plateau.py, "0.5", "0.75", "0.25"], reproducible: true, files: {model: .}}
`
	c.mustSucceed(t, writeTestFile(t, specBesideTrials(t), text))
	c.mustExit(t, true, "run show 1", "0.75, of the saved model")
}

func TestPythonDivergedTrialNeverWins(t *testing.T) {
	t.Parallel()
	c := newCluster(t, hubEnvironment(t, python.With(t, "torch", "safetensors"))...)
	trials := []trialCase{{Rate: overfittingRate, NaNAt: 20}, {Rate: slowRate}}
	if o := c.runSweep(t, sweepCase{framework: "loop", keeps: "best", score: "fit.step_loss", trials: trials}); o.winner != 1 {
		t.Errorf("the trial that diverged has won: %+v", o)
	}
	c.mustExit(t, true, "run show 2", "fit.step_loss NaN")
	if o := c.checkSweep(t, sweepCase{framework: "loop", keeps: "last", score: "fit.eval_loss", trials: trials}); o.winner != 1 {
		t.Errorf("the trial that saved NaN weights has won: %+v", o)
	}
	c.mustExit(t, true, "run show 5", "failed", "training has diverged, and the weights in out/last.pt are NaN")
}

func TestPythonGeneratedSweeps(t *testing.T) {
	t.Parallel()
	c := newCluster(t, hubEnvironment(t, python.With(t, "transformers", "accelerate", "lightning"))...)
	seed := jobgen.Seed(t)
	numChecked := 0
	for i := range soak.Size(3, 2*len(keptModels)) {
		s := generateSweep(seed, i)
		t.Run(fmt.Sprintf("%d-%s-%s", i, s.framework, s.keeps), func(t *testing.T) {
			numChecked += len(c.checkSweep(t, s).losses)
		})
	}
	if numChecked == 0 {
		t.Error("no trial was checked")
	}
}
