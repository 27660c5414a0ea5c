package cluster_test

import (
	"flag"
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
	"github.com/weir-ml/weir/internal/test/budget"
)

var (
	firstComparisonSeed = flag.Uint64("comparison-seed", 1, "first seed of the generated comparisons")
	comparisonSeeds     = flag.Int("comparison-seeds", 0, "number of generated comparisons")
)

// clickLogs generates days of click logs. Each record has a user of its own, so a model can memorize its training records.
type clickLogs struct {
	seed    uint64
	records int // per day
	files   int // per day
	// isRandom makes the label independent of the features. Otherwise about 15% of the records are clicks.
	isRandom bool
	// losesClicks turns every other click into a record without one. isSampled keeps a quarter of the records without a click.
	losesClicks, isSampled bool
}

// write returns a directory with the days from first to last.
func (l clickLogs) write(t *testing.T, first, last int) string {
	dir := t.TempDir()
	for day := first; day <= last; day++ {
		r := rand.New(rand.NewPCG(l.seed, uint64(day)))
		for file := range l.files {
			content := []byte("user,item,price,click,buy\n")
			for i := range l.records / l.files {
				item, price := r.IntN(10), r.NormFloat64()
				rate := 1 / (1 + math.Exp(3-price-1.5*float64(item%2)))
				if l.isRandom {
					rate = 0.5
				}
				labels := "0,"
				if r.Float64() < rate && (!l.losesClicks || i%2 == 0) {
					labels = fmt.Sprintf("1,%d", r.IntN(2))
				} else if l.isSampled && r.IntN(4) > 0 {
					continue
				}
				content = fmt.Appendf(content, "u%d-%d-%d,i%d,%.6f,%s\n", day, file, i, item, price, labels)
			}
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("day-%d-%d.csv", day, file)), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}

// runScores are the outputs of a run, by step and name.
type runScores struct {
	t       *testing.T
	outputs map[string]string
}

func (s runScores) number(name string) float64 {
	s.t.Helper()
	return decode[float64](s.t, s.outputs[name])
}

// score runs steps in which COLUMNS and TRAINING stand for the usual settings, and DIR(name) for a directory.
func (c retraining) score(steps string, dirs map[string]string) runScores {
	c.t.Helper()
	spec, inputs := "apiVersion: weir/v1\nkind: Workflow\nname: clicks\ninputs:\n", make(map[string]string)
	for name, dir := range dirs {
		spec, inputs[name] = spec+"  "+name+": {type: file}\n", strconv.Quote(dir)
		steps = strings.ReplaceAll(steps, "DIR("+name+")", `"${inputs.`+name+`}"`)
	}
	steps = strings.NewReplacer(
		"COLUMNS", "label: click, categories: [item, user], ignore: [buy]",
		"TRAINING", "optimizer: {name: adagrad, learning_rate: 0.3}, epochs: 1, replicas: 1, batch: 100",
	).Replace(steps)
	run := c.runToEnd(c.api, &weirv1.SubmitRunRequest{Spec: spec + "steps:" + steps, Inputs: inputs, OwnFolders: true}, weirv1.RunState_RUN_STATE_SUCCEEDED)
	s := runScores{c.t, make(map[string]string)}
	for _, step := range run.Steps {
		for name, value := range step.Outputs {
			s.outputs[step.Name+"."+name] = value
		}
	}
	return s
}

// The champion was trained on a downsampled window, and the challenger on logs that lost half of their clicks. Compaction gives
// the records of the next window other sets.
func TestCompareAfterDownsamplingScoresThePopulation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logs := clickLogs{seed: 1, records: 4000, files: 2}
		broken := clickLogs{seed: 2, records: 4000, files: 1, losesClicks: true}
		today := logs.write(t, 2, 4)
		rewriteFiles(t, today)
		got := newRetraining(t).score(`
  yesterday: {operator: split, with: {data: DIR(yesterday), COLUMNS, downsample: {"0": 0.25}}}
  today: {operator: split, with: {data: DIR(today), COLUMNS, downsample: {"0": 0.25}}}
  broken: {operator: split, with: {data: DIR(broken), COLUMNS, holdout: 0}}
  champion: {operator: train, with: {data: "${steps.yesterday.train}", TRAINING}}
  challenger: {operator: train, with: {data: "${steps.broken.train}", TRAINING}}
  compare: {operator: compare, with: {data: "${steps.today.test}", model: "${steps.challenger.model}", against: "${steps.champion.model}"}}
  evaluate: {operator: evaluate, with: {data: "${steps.today.test}", model: "${steps.champion.model}", slices: [item]}}
  whole: {operator: evaluate, with: {data: "${steps.today.train}", model: "${steps.champion.model}", importance: false}}`,
			map[string]string{"yesterday": logs.write(t, 1, 3), "today": today, "broken": broken.write(t, 9, 9)})
		if got.number("compare.difference") >= 0 || got.number("compare.left_out") < 1000 {
			t.Errorf("the challenger is better by %g, without %g records", got.number("compare.difference"), got.number("compare.left_out"))
		}
		if got.number("evaluate.records") != got.number("compare.records") || math.Abs(got.number("evaluate.calibration")-1) > 0.3 {
			t.Errorf("evaluate scores %g records, with a calibration of %g", got.number("evaluate.records"), got.number("evaluate.calibration"))
		}
		if all := got.number("whole.records") + got.number("compare.records") + got.number("compare.left_out"); all != 12000 {
			t.Errorf("the training set and the test set have %g records", all)
		}
	})
}

// rewriteFiles changes the digests of the files in a directory, but not their records.
func rewriteFiles(t *testing.T, dir string) {
	paths, _ := filepath.Glob(filepath.Join(dir, "*")) // The pattern is valid.
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, []byte(strings.ReplaceAll(string(content), "\n", "\r\n")), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestTrainingWeightDoesNotWeightATable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sampled, exam := clickLogs{seed: 1, records: 8000, files: 1, isSampled: true}, clickLogs{seed: 2, records: 3000, files: 1}
		got := newRetraining(t).score(`
  four: {operator: split, with: {data: DIR(sampled), COLUMNS, weight: "click == 0 ? 4 : 1"}}
  twenty: {operator: split, with: {data: DIR(sampled), COLUMNS, weight: "click == 0 ? 20 : 1"}}
  right: {operator: train, with: {data: "${steps.four.train}", TRAINING}}
  wrong: {operator: train, with: {data: "${steps.twenty.train}", TRAINING}}
  table: {operator: compare, with: {data: DIR(exam), model: "${steps.wrong.model}", against: "${steps.right.model}"}}
  given: {operator: compare, with: {data: DIR(exam), model: "${steps.wrong.model}", against: "${steps.right.model}", weight: "click == 0 ? 5 : 1"}}
  set: {operator: compare, with: {data: "${steps.four.test}", model: "${steps.wrong.model}", against: "${steps.right.model}"}}
  evaluate: {operator: evaluate, with: {data: DIR(exam), model: "${steps.wrong.model}", importance: false}}`,
			map[string]string{"sampled": sampled.write(t, 1, 1), "exam": exam.write(t, 9, 9)})
		for step, want := range map[string][2]string{"table": {"false", "1"}, "given": {"true", "click == 0 ? 5 : 1"}, "set": {"false", "click == 0 ? 4 : 1"}} {
			if better, weight := got.outputs[step+".better"], decode[string](t, got.outputs[step+".weight"]); better != want[0] || weight != want[1] {
				t.Errorf("%s: better is %s with the weight %q, want %q", step, better, weight, want)
			}
		}
		if got.number("evaluate.log_loss") != got.number("table.score") {
			t.Errorf("evaluate reports %g, and compare %g", got.number("evaluate.log_loss"), got.number("table.score"))
		}
	})
}

// checkRandomAUC requires an AUC within 4.5 standard deviations of 0.5. With weights, the smaller class has a fifth of the records.
func checkRandomAUC(t *testing.T, got runScores, night int) {
	t.Helper()
	auc, records := got.number("evaluate.auc"), got.number("evaluate.records")
	if math.Abs(auc-0.5) > 4.5/math.Sqrt(12*0.2*0.8*records) {
		t.Errorf("night %d: random labels have an AUC of %.3f on %g records", night, auc, records)
	}
}

// The first night has a single file, whose records get other sets when the second arrives.
func TestWarmStartOnAMovingWindowIsNotScoredOnItsAncestorsRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, logs := newRetraining(t), clickLogs{seed: 1, records: 1500, files: 1, isRandom: true}
		c.addTeam()
		for night := 1; night <= 4; night++ {
			got := c.score(`
  split: {operator: split, with: {data: DIR(logs), COLUMNS}}
  train: {operator: train, with: {data: "${steps.split.train}", from: clicks@latest or none, TRAINING}}
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
  export: {operator: export, with: {model: "${steps.train.model}", name: clicks}}`, map[string]string{"logs": logs.write(t, max(night-2, 1), night)})
			checkRandomAUC(t, got, night)
			if leavesOut := strings.Contains(got.outputs["evaluate.notes"], "was trained on"); leavesOut != (night == 2 || night == 3) {
				t.Errorf("night %d has the notes %s", night, got.outputs["evaluate.notes"])
			}
		}
	})
}

func TestDownsamplingOnAGrowingDirectory(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]string{
		"random":         "COLUMNS",
		"last":           "COLUMNS, holdout_rows: last",
		"several labels": "label: [click, buy], categories: [item], ignore: [user]",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, logs := newRetraining(t), clickLogs{seed: 1, records: 4000, files: 2}
				for night := 1; night <= 2; night++ {
					got := c.score(`
  split: {operator: split, with: {data: DIR(logs), `+settings+`, downsample: {"0": 0.25}}}
  train: {operator: train, with: {data: "${steps.split.train}", from: clicks@latest or none, TRAINING}}
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}", importance: false}}
  export: {operator: export, with: {model: "${steps.train.model}", name: clicks}}`, map[string]string{"logs": logs.write(t, 1, night)})
					// Of a day's 3,200 training records, about 1,150 remain.
					if steps := got.number("train.versions"); steps < 10 || steps > 14 || got.outputs["export.notes"] != "" {
						t.Errorf("night %d takes %g steps, and its export has the notes %s", night, steps, got.outputs["export.notes"])
					}
					if calibration := got.number("evaluate.calibration"); night == 2 && math.Abs(calibration-1) > 0.3 {
						t.Errorf("the calibration is %g", calibration)
					}
				}
			})
		})
	}
}

// nightlyLoop is a generated way to train each night.
type nightlyLoop struct {
	Logs   clickLogs
	Window int // days
	// Split and Train are further settings of those steps, and Rival of the split of a flawed model.
	Split, Train, Rival string
	// Rewrites changes the digests of all files on the last night.
	Rewrites bool
}

func generateNightlyLoop(seed uint64) nightlyLoop {
	r := rand.New(rand.NewPCG(seed, 0))
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	loop := nightlyLoop{
		Logs:   clickLogs{seed: seed, records: 3000, files: 1 + r.IntN(2), isRandom: r.IntN(4) == 0, isSampled: r.IntN(3) == 0},
		Window: 2 + r.IntN(2), Rewrites: r.IntN(2) == 0,
		Split: pick("", `, downsample: {"0": 0.1}`, `, downsample: {"0": 0.3}`) + pick("", "", ", holdout_rows: last", ", validation: 0.1"),
		Train: pick("", ", from: clicks@latest or none"),
		Rival: pick("", `, weight: "click == 0 ? 3 : 1"`, `, weight: "click == 0 ? 1 : 4"`),
	}
	if loop.Logs.isSampled {
		loop.Split += `, weight: "click == 0 ? 4 : 1"`
	}
	return loop
}

// Each night's model is compared with the previous one and with a flawed rival. The truth is the same comparison on many new
// records, without weights.
func TestGeneratedComparisonsAgreeWithFreshRecords(t *testing.T) {
	t.Parallel()
	const nights = 3
	seeds := *comparisonSeeds
	if seeds == 0 {
		seeds = budget.Size(2, 12)
	}
	for seed := *firstComparisonSeed; seed < *firstComparisonSeed+uint64(seeds); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			loop := generateNightlyLoop(seed)
			t.Logf("%+v", loop)
			synctest.Test(t, func(t *testing.T) {
				c := newRetraining(t)
				fresh := clickLogs{seed: seed, records: 10_000, files: 1, isRandom: loop.Logs.isRandom}
				flawed := clickLogs{seed: seed, records: 3000, files: 1, isRandom: loop.Logs.isRandom, losesClicks: loop.Rival == ""}
				c.score(`
  split: {operator: split, with: {data: DIR(logs), COLUMNS, holdout: 0`+loop.Rival+`}}
  train: {operator: train, with: {data: "${steps.split.train}", TRAINING}}
  export: {operator: export, with: {model: "${steps.train.model}", name: rival}}`, map[string]string{"logs": flawed.write(t, 90, 90)})
				exam := fresh
				exam.records = 1000
				dirs := map[string]string{"fresh": fresh.write(t, 91, 91), "exam": exam.write(t, 92, 92)}
				for night := 1; night <= nights; night++ {
					dirs["logs"] = loop.Logs.write(t, max(night-loop.Window+1, 1), night)
					if loop.Rewrites && night == nights {
						rewriteFiles(t, dirs["logs"])
					}
					loop.runNight(c, night, dirs)
				}
			})
		})
	}
}

func (loop nightlyLoop) runNight(c retraining, night int, dirs map[string]string) {
	steps := `
  split: {operator: split, with: {data: DIR(logs), COLUMNS` + loop.Split + `}}
  train: {operator: train, with: {data: "${steps.split.train}", TRAINING` + loop.Train + `}}
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}", importance: false}}
  export: {operator: export, with: {model: "${steps.train.model}", name: clicks}}`
	const test, trained = `"${steps.split.test}"`, `"${steps.train.model}"`
	comparisons := map[string][3]string{
		"daily": {test, trained, "clicks@latest"}, "rival": {test, "rival@1", "clicks@latest"}, "table": {"DIR(exam)", "rival@1", trained},
	}
	if night == 1 {
		clear(comparisons)
	}
	for name, with := range comparisons {
		const step = "\n  %s: {operator: compare, with: {data: %s, model: %s, against: %s, confidence: 0.9999%s}}"
		steps += fmt.Sprintf(step, name, with[0], with[1], with[2], "")
		steps += fmt.Sprintf(step, name+"-truth", "DIR(fresh)", with[1], with[2], `, weight: "1"`)
	}
	got := c.score(steps, dirs)
	if loop.Logs.isRandom {
		checkRandomAUC(c.t, got, night)
	}
	for name := range comparisons {
		low, high := got.number(name+".low"), got.number(name+".high")
		trueLow, trueHigh := got.number(name+"-truth.low"), got.number(name+"-truth.high")
		isSignificant := low > 0 || high < 0
		hasWrongWinner := isSignificant && (low > 0) != (got.number(name+"-truth.difference") > 0)
		report := c.t.Logf
		if hasWrongWinner || low > trueHigh || high < trueLow {
			report = c.t.Errorf
		}
		report("night %d, %s: [%.4f, %.4f] without %g records, significant: %t; on fresh records [%.4f, %.4f]",
			night, name, low, high, got.number(name+".left_out"), isSignificant, trueLow, trueHigh)
	}
}
