package cluster_test

import (
	"crypto/rand"
	"fmt"
	"maps"
	mathrand "math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/training/inspection"
)

// refittedSpec does not normalize, so a record that no step uses has no influence on the models.
const refittedSpec = `
apiVersion: weir/v1
kind: Workflow
name: refitted
inputs:
  data: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number, holdout: 0.4, normalize: none, ignore: [shop]}}
  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.01}, epochs: 2, replicas: 2, batch: 4, checkpoint_every: 5}
  final: {operator: train, with: {data: "${steps.split.all}", refit: "${steps.train.model}"}}
`

// poisoned runs a workflow to its end on 100 records, one of which has the given feature.
func (f *forker) poisoned(spec string, record int, value string) *weirv1.Run {
	f.t.Helper()
	inputs := plant(f.t, mathrand.New(mathrand.NewPCG(1, 0)), 100, record, value)
	return f.watch(f.client, f.submit(f.client, spec, inputs).Id, nil)
}

var skipFlags = regexp.MustCompile(`(?:--step (\w+) )?--at (\d+) --skip-records (\d+)`)

// advisedFork returns the request for the flags that a message suggests.
func advisedFork(t *testing.T, message string) *weirv1.ForkRequest {
	t.Helper()
	found := skipFlags.FindStringSubmatch(message)
	if found == nil {
		t.Fatalf("%q suggests no fork", message)
	}
	return &weirv1.ForkRequest{Step: found[1], At: decode[uint64](t, found[2]), SkipRecords: []uint64{decode[uint64](t, found[3])}}
}

func refitted(run *weirv1.Run, output string) string {
	return runview.Step(run, "final").GetOutputs()[output]
}

// Any step that has the record fails, so a run that succeeds has never used it.
func TestAdvisedForkKeepsARecordFromTheRefit(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		failures := make(map[string]int)
		for record := 60; record < 66; record++ {
			run := f.poisoned(refittedSpec, record, "1e30")
			failures[run.Failure.GetStep()]++
			request := advisedFork(t, run.Failure.GetMessage())
			position := fmt.Sprintf("(planted.csv:%d)", record+2)
			examined := f.fork(run, &weirv1.ForkRequest{Step: request.Step, At: request.At, Inspect: true})
			if examined.Fork.Step != run.Failure.Step {
				t.Errorf("record %d: examined step %s, want %s", record, examined.Fork.Step, run.Failure.Step)
			}
			fork := f.fork(run, request)
			if notes := refitted(fork, "notes"); !strings.Contains(notes, position) {
				t.Errorf("record %d: the notes of the refit are %s", record, notes)
			}
			if got, want := refitted(f.reproduce(fork), "digest"), refitted(fork, "digest"); got != want {
				t.Errorf("record %d: the refit is reproduced as %s, want %s", record, got, want)
			}
			// A further fork of either step keeps the skips of both.
			f.fork(fork, &weirv1.ForkRequest{At: 3, SkipRecords: []uint64{1}}, "optimizer.learning_rate", "0.02")
			f.fork(fork, &weirv1.ForkRequest{Step: "final", At: 3, SkipRecords: []uint64{1}})
		}
		if failures["train"] == 0 || failures["final"] == 0 {
			t.Errorf("the failures by step are %v, want both a training record and a held-out one", failures)
		}
	})
}

// lastHeldOut has records 1 to 60 in its training set, and 8 steps per epoch.
var lastHeldOut = edit.First(refittedSpec, "holdout: 0.4", "holdout: 0.4, holdout_rows: last")

func TestRefitLeavesOutTheRecordsOfSkippedSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		run := f.poisoned(edit.First(lastHeldOut, "epochs: 2", "epochs: 1"), 30, "1e30")
		step, _ := inspection.ParseFailure(run.Failure.GetMessage())
		fork := f.fork(run, &weirv1.ForkRequest{At: step - 1, SkipSteps: []*weirv1.StepRange{{First: step}}})
		if notes := refitted(fork, "notes"); !strings.Contains(notes, "the refit leaves out") || refitted(fork, "versions") != "13" {
			t.Errorf("the refit has %s steps, want 13, and the notes %s", refitted(fork, "versions"), notes)
		}
		most, err := f.start(fork, &weirv1.ForkRequest{SkipSteps: []*weirv1.StepRange{{First: 1, Last: 5}}})
		if err != nil {
			t.Fatal(err)
		}
		most = f.watch(f.client, most.Id, nil)
		if !strings.Contains(most.Failure.GetMessage(), "more than half of the training set") {
			t.Error(describe(most))
		}
	})
}

func TestForkAfterTheFirstUseOfARecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		spec := edit.First(lastHeldOut, "epochs: 2", "epochs: 2, order: file, clip_norm: 1") // Steps 4 and 12 have record 31.
		var late, early []*weirv1.Run
		for _, value := range []string{"5000", "-7000"} {
			run := f.poisoned(spec, 30, value)
			flags := inspection.SkipFlags(12, inspection.Outliers(f.inspect(run, 12).Records))
			if flags != "--at 3 --skip-records 31" {
				t.Errorf("the inspection of step 12 suggests %s", flags)
			}
			fork := f.fork(run, &weirv1.ForkRequest{At: 11, SkipRecords: []uint64{31}})
			late = append(late, fork)
			early = append(early, f.fork(fork, advisedFork(t, trained(fork, "notes"))))
		}
		if refitted(late[0], "digest") != refitted(late[1], "digest") {
			t.Error("the refit of a late fork depends on the record")
		}
		if trained(early[0], "digest") != trained(early[1], "digest") {
			t.Error("the fork that the note suggests depends on the record")
		}
	})
}

func TestRefitHasTheSameSettingsAtTheSameSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		run := f.poisoned(lastHeldOut, -1, "")
		fork := f.fork(run, &weirv1.ForkRequest{At: 5, SkipRecords: []uint64{9}}, "optimizer.learning_rate", "0.05", "stop_after", "14")
		byHand := edit.All(lastHeldOut, "steps.split.train", "steps.split.all",
			"rate: 0.01}", "rate: 0.05}, stop_after: 14, fork: {earlier: [{until: 5, rate: 0.01}], skip_records: [{record: 9}]}")
		if got, want := refitted(fork, "digest"), trained(f.poisoned(byHand, -1, ""), "digest"); got != want {
			t.Errorf("the refit has the digest %s, want %s", got, want)
		}
	})
}

func (f *forker) wantRefusal(want string, parent *weirv1.Run, request *weirv1.ForkRequest, settings ...string) {
	f.t.Helper()
	if _, err := f.start(parent, request, settings...); err == nil || !strings.Contains(err.Error(), want) {
		f.t.Errorf("got %v, want %q", err, want)
	}
}

func (f *forker) wantReproducible(fork *weirv1.Run) {
	f.t.Helper()
	again := f.reproduce(fork)
	for _, name := range []string{"digest", "best", "score", "versions"} {
		if got, want := trained(fork, name), trained(again, name); got != want {
			f.t.Errorf("run %d: %s is %s, but %s when it is reproduced", fork.Number, name, got, want)
		}
	}
	if got, want := f.series(fork), f.series(again); !haveSameScores(got, want) {
		f.t.Errorf("run %d: the metrics are\n%v\nbut when it is reproduced\n%v", fork.Number, got, want)
	}
}

func haveSameScores(a, b inspection.Series) bool {
	return maps.EqualFunc(a, b, func(x, y map[string]float64) bool {
		return x["loss"] == y["loss"] && x["validation_rmse"] == y["validation_rmse"]
	})
}

func TestForkOfAWarmStartCountsOnlyNewRecords(t *testing.T) {
	t.Parallel()
	const spec = `
apiVersion: weir/v1
kind: Workflow
name: daily
inputs:
  data: {type: file}
steps:
  old: {operator: split, with: {data: "${inputs.data}", label: y, predict: number, ignore: [shop], holdout: 0.5, holdout_rows: last}}
  base: {operator: train, with: {data: "${steps.old.train}", optimizer: {name: sgd, rate: 0.01}, epochs: 1, replicas: 2}}
  export: {operator: export, with: {model: "${steps.base.model}", name: daily}}
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number, ignore: [shop], holdout: 0.1, holdout_rows: last}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      validation: ${steps.split.test}
      from: ${steps.export.model}
      optimizer: {name: sgd, rate: 0.01}
      epochs: 3
      replicas: 2
      batch: 4
`
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		run := f.finish(f.poisoned(spec, -1, "")) // It has 15 steps on 40 new records.
		f.wantReproducible(f.fork(run, &weirv1.ForkRequest{Step: "train", At: 15}, "epochs", "7"))
		f.wantReproducible(f.fork(run, &weirv1.ForkRequest{Step: "train", At: 10, SkipSteps: []*weirv1.StepRange{{First: 11, Last: 13}}}))
		f.wantRefusal("there is no step 16", run, &weirv1.ForkRequest{Step: "train", At: 16})
		f.wantRefusal("records 1 to 40", run, &weirv1.ForkRequest{Step: "train", SkipRecords: []uint64{41}})
	})
}

// embeddedSpec has 36 steps, and an embedding table with its own optimizer.
var embeddedSpec = edit.All(trunkSpec, "label: label}", "label: label, categories: [pixel_2_4]}",
	"epochs: 3", "epochs: 3\n      table: {optimizer: {name: adagrad, rate: 0.1}}")

func TestForkCanRepeatAChangeAtAnEarlierStep(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, embeddedSpec)
		for setting, value := range map[string]string{
			"optimizer.learning_rate": "0.2", "optimizer.schedule.name": `"constant"`, "clip_norm": "0.1", "epochs": "4",
			"table.optimizer.learning_rate": "0.5",
		} {
			late := f.fork(f.trunk, &weirv1.ForkRequest{At: 30}, setting, value)
			got := trained(f.fork(late, &weirv1.ForkRequest{At: 20}, setting, value), "digest")
			want := trained(f.fork(f.trunk, &weirv1.ForkRequest{At: 20}, setting, value), "digest")
			if got != want || got == trained(late, "digest") {
				t.Errorf("%s: got %s, want %s; the later fork has %s", setting, got, want, trained(late, "digest"))
			}
		}
	})
}

func TestForkCanRepeatAnInputAtAnEarlierStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		run := f.poisoned(edit.All(lastHeldOut, "rate: 0.01", `rate: "${inputs.rate}"`, "inputs:", "inputs:\n  rate: {type: number, default: 0.01}"), -1, "")
		fork := func(parent *weirv1.Run, at uint64) *weirv1.Run {
			response, err := f.client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{
				RequestId: rand.Text(), Fork: &weirv1.ForkRequest{Run: parent.Id, At: at}, Inputs: map[string]string{"rate": "0.05"},
			})
			if err != nil {
				t.Fatal(err)
			}
			return f.finish(response.Run)
		}
		if got, want := trained(fork(fork(run, 10), 5), "digest"), trained(fork(run, 5), "digest"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestForkChangesTheRateOfTheTable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newForker(t, embeddedSpec)
		first := f.fork(f.trunk, &weirv1.ForkRequest{At: 21}, "optimizer.learning_rate", "0.2")
		second := f.fork(first, &weirv1.ForkRequest{At: 31}, "table.optimizer.learning_rate", "0.5")
		if second.Fork.GetCheckpoint() == nil || trained(second, "digest") == trained(first, "digest") {
			t.Error(describe(second))
		}
		f.wantReproducible(second)
		f.wantRefusal("changing the table, other than", f.trunk, &weirv1.ForkRequest{At: 5}, "table.admit_after", "2")
	})
}

// improvingSpec has 32 steps. Every fifth is validated, and is better than those before.
var improvingSpec = edit.First(lastHeldOut, "epochs: 2", `epochs: 4, validation: "${steps.split.test}", validate_every: 5, checkpoint_keep: 20`)

func TestForkOfAnImprovingJobStartsAtTheNearestCheckpoint(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		run := f.finish(f.poisoned(improvingSpec, -1, ""))
		same := f.fork(run, &weirv1.ForkRequest{At: 22})
		worse := f.fork(run, &weirv1.ForkRequest{At: 20}, "optimizer.learning_rate", "50", "clip_norm", "0.1")
		examined := f.fork(run, &weirv1.ForkRequest{At: 22, Inspect: true})
		for _, fork := range []*weirv1.Run{same, worse, examined} {
			if from := fork.Fork.GetCheckpoint().GetVersion(); from != 20 {
				t.Errorf("run %d starts at step %d, want 20", fork.Number, from)
			}
		}
		if trained(same, "digest") != trained(run, "digest") || trained(worse, "best") != "20" {
			t.Errorf("the best steps are %s and %s, want %s and 20", trained(same, "best"), trained(worse, "best"), trained(run, "best"))
		}
		f.wantReproducible(worse)
	})
}

func TestForkReplaysIfItsBestModelWasNotKept(t *testing.T) {
	t.Parallel()
	for _, copies := range []string{"1", "2"} {
		synctest.Test(t, func(t *testing.T) {
			f := newIdleForker(t)
			spec := edit.All(improvingSpec, "validate_every: 5", "validate_every: 20", "checkpoint_keep: 20", "checkpoint_keep: 3")
			run := f.finish(f.poisoned(spec, -1, ""))
			fork, err := f.start(run, &weirv1.ForkRequest{At: 31}, "optimizer.learning_rate", "500", "servers", "2", "copies", copies)
			if err != nil || fork.Fork.GetCheckpoint() == nil || fork.Fork.GetBest() != nil {
				t.Fatalf("the fork starts as %v: %v", fork.GetFork(), err)
			}
			fork = f.finish(fork) // Its refit would diverge with the rate that validation has rejected.
			if trained(fork, "best") != "20" || fork.Fork.GetCheckpoint() != nil {
				t.Errorf("the best step is %s, want 20 after a replay: %v", trained(fork, "best"), fork.Fork)
			}
			f.wantReproducible(fork)
		})
	}
}

func TestForkCanEndAtTheCheckpointThatItInherits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		spec := edit.All(improvingSpec, "validate_every: 5", "validate_every: 15, order: file", "batch: 4", "batch: 1")
		run := f.poisoned(spec, 56, "1e30") // It fails at step 29.
		fork := f.fork(run, &weirv1.ForkRequest{At: 20}, "stop_after", "20")
		if fork.Fork.GetCheckpoint().GetVersion() != 20 || trained(fork, "best") != "20" {
			t.Errorf("the best step is %s, want 20 from its checkpoint: %v", trained(fork, "best"), fork.Fork)
		}
		f.wantReproducible(fork)
		f.wantReproducible(f.fork(fork, &weirv1.ForkRequest{At: 20}, "stop_after", "21", "optimizer.learning_rate", "500"))
	})
}

func TestForkAfterEarlyStopping(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		run := f.finish(f.poisoned(edit.All(improvingSpec, "rate: 0.01}", "rate: 0.3}, patience: 2", "epochs: 4", "epochs: 20"), -1, ""))
		last := decode[uint64](t, trained(run, "versions"))
		f.wantRefusal("raise patience above 2", run, &weirv1.ForkRequest{At: last}, "optimizer.learning_rate", "0.01")
		f.wantRefusal("raise patience above 2", run, &weirv1.ForkRequest{At: last}, "epochs", "30")
		f.wantRefusal("the job ends with step "+strconv.FormatUint(last, 10), run, &weirv1.ForkRequest{At: last + 1})
		f.wantRefusal("can only raise it", run, &weirv1.ForkRequest{At: 5}, "patience", "1")
		f.wantRefusal("would apply to no step", run, &weirv1.ForkRequest{At: 5}, "stop_after", "5", "clip_norm", "1")
		fork := f.fork(run, &weirv1.ForkRequest{At: last}, "optimizer.learning_rate", "0.01", "patience", "4")
		if got := decode[uint64](t, trained(fork, "versions")); got <= last {
			t.Errorf("the fork ends with step %d, and its parent with step %d", got, last)
		}
		f.wantReproducible(fork)
	})
}

// Each run moves the name from which it has started.
func TestReproductionAndPublicationKeepTheEarlierModel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newIdleForker(t)
		spec := edit.First(refittedSpec, "epochs: 2", "epochs: 2, from: daily@latest or none, again: true") +
			`  export: {operator: export, with: {model: "${steps.train.model}", name: daily}}`
		for day := range 2 {
			run := f.finish(f.poisoned(spec, day, "1"))
			if again := f.reproduce(run); trained(again, "digest") != trained(run, "digest") {
				t.Errorf("day %d: the reproduction has another digest", day)
			}
			fork := f.fork(run, &weirv1.ForkRequest{At: 3}, "optimizer.rate", "0.001")
			published := f.runToEnd(f.client, &weirv1.SubmitRunRequest{Like: fork.Id}, weirv1.RunState_RUN_STATE_SUCCEEDED)
			if trained(published, "digest") != trained(fork, "digest") {
				t.Errorf("day %d: the published model is not that of the fork", day)
			}
		}
	})
}
