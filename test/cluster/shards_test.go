package cluster_test

import (
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/training/inspection"
)

// shardableSpec has 30 steps for 200 records, and enough layers for a pipeline of four shards.
const shardableSpec = `
apiVersion: weir/v1
kind: Workflow
name: shardable
seed: 1
inputs:
  data: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number, holdout: 0, validation: 0.2, normalize: none, ignore: [shop]}}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      model: &model {layers: [{type: dense, units: 9}, {type: dropout, rate: 0.1}, {type: dense, units: 7}, {type: dense, units: 6}]}
      optimizer: {name: adam, rate: 0.05}
      replicas: 2
      batch: 8
      epochs: 3
      checkpoint_every: 10
  evaluate: {operator: evaluate, cache: false, with: {data: "${steps.split.validation}", model: "${steps.train.model}", importance: false}}
`

const earlyStopping = "validation: ${steps.split.validation}\n      validate_every: 2\n      patience: 2"

// shardable returns shardableSpec with further settings of the step train.
func shardable(settings ...string) string {
	return edit.First(shardableSpec, "epochs: 3", strings.Join(append(settings, "epochs: 3"), "\n      "))
}

func inShards(split string, shards int) string {
	return fmt.Sprintf("model_parallel: {split: %s, shards: %d}", split, shards)
}

// forEachSplit runs a test for both kinds of model parallelism, or for one in a quick run. inputs has ordinary records.
func forEachSplit(t *testing.T, test func(t *testing.T, f *forker, split string, inputs map[string]string)) {
	for _, split := range budget.Size([]string{"pipeline"}, []string{"layers", "pipeline"}) {
		t.Run(split, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test(t, newIdleForker(t), split, plant(t, rand.New(rand.NewPCG(1, 0)), 200, -1, ""))
			})
		})
	}
}

func checkSameOutputs(t *testing.T, got, want *weirv1.Run, outputs ...string) {
	t.Helper()
	for _, output := range outputs {
		if trained(got, output) != trained(want, output) || trained(want, output) == "" {
			t.Errorf("run %d: %s = %s, want %s", got.Number, output, trained(got, output), trained(want, output))
		}
	}
	if difference := runview.Step(got, "train").Replay.GetDifference(); difference != nil {
		t.Errorf("run %d: %s", got.Number, difference.Message)
	}
}

func TestShardsValidateAndStopEarlyThroughKills(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	forEachSplit(t, func(t *testing.T, f *forker, split string, inputs map[string]string) {
		whole := f.finish(f.submit(f.client, shardable(earlyStopping), inputs))
		last := runview.Step(whole, "train").Checkpoint.Version
		if last >= 30 {
			t.Fatalf("the job did not stop early: %s", describe(whole))
		}
		sharded := f.finish(f.submit(f.client, shardable(earlyStopping, inShards(split, 2), "workers: 4", "servers: 2"), inputs))
		checkSameOutputs(t, sharded, whole, "digest", "score", "best", "versions")
		for i, victim := range []*weirv1.Fault{
			{Role: weirv1.Role_ROLE_WORKER, Point: string(fault.VersionScored), Version: 2},
			{Role: weirv1.Role_ROLE_WORKER, Point: string(fault.DigestReported), Version: last},
			{Role: weirv1.Role_ROLE_WORKER, Index: 2, Point: string(fault.Published), Version: 4},
			{Role: weirv1.Role_ROLE_WORKER, Index: 3, Point: string(fault.Published), Version: last},
			{Role: weirv1.Role_ROLE_PS, Point: string(fault.ActivationPosted), Version: 4},
			{Role: weirv1.Role_ROLE_PS, Point: string(fault.PartWritten), Version: 4},
			{Role: weirv1.Role_ROLE_PS, Index: 1, Point: string(fault.PartWritten), Version: last},
			{Role: weirv1.Role_ROLE_PS, Index: 1, Point: string(fault.ActivationPosted), Version: last},
		} {
			victim.Step, victim.Kind = "train", string(fault.Kill)
			response, err := f.client.Control().SubmitRun(t.Context(), &weirv1.SubmitRunRequest{
				RequestId: cryptorand.Text(), Fork: &weirv1.ForkRequest{Run: sharded.Id}, Faults: []*weirv1.Fault{victim},
				Settings: map[string]string{"train.copies": fmt.Sprint(1 + i%2)},
			})
			if err != nil {
				t.Fatal(err)
			}
			run := f.finish(response.Run)
			if !strings.Contains(describe(run), "was killed") {
				t.Errorf("%v was not injected: %s", victim, describe(run))
			}
			checkSameOutputs(t, run, whole, "digest", "score", "best", "versions")
		}
	})
}

func TestForkWithOtherShardsEqualsItsParent(t *testing.T) {
	t.Parallel()
	forEachSplit(t, func(t *testing.T, f *forker, split string, inputs map[string]string) {
		for _, spec := range []string{shardable(inShards(split, 2)), shardable(inShards(split, 2), earlyStopping)} {
			parent := f.finish(f.submit(f.client, spec, inputs))
			last := runview.Step(parent, "train").Checkpoint.Version
			for _, shards := range []string{"4", "1"} {
				for _, at := range []uint64{last - 1, last} { // A fork may output a checkpoint of its parent, which evaluate then reads.
					fork := f.fork(parent, &weirv1.ForkRequest{At: at}, "model_parallel.shards", shards)
					checkSameOutputs(t, fork, parent, "digest")
					if fork.Fork.GetCheckpoint() == nil {
						t.Errorf("the fork at step %d restored no checkpoint", at)
					}
				}
			}
		}
		rounded := f.finish(f.submit(f.client, shardable(inShards(split, 2), "codec: int8"), inputs))
		if _, err := f.start(rounded, &weirv1.ForkRequest{At: 5}, "model_parallel.shards", "4"); err == nil || !strings.Contains(err.Error(), "int8") {
			t.Errorf("a fork with codec int8 and other shards: %v", err)
		}
	})
}

func TestRetryWithShardsResumes(t *testing.T) {
	t.Parallel()
	forEachSplit(t, func(t *testing.T, f *forker, split string, inputs map[string]string) {
		want := f.finish(f.submit(f.client, shardable(), inputs))
		run := f.finish(f.submit(f.client, shardable("stop_after: 12"), inputs))
		_, err := f.client.Control().RetryRun(t.Context(), &weirv1.RetryRunRequest{RequestId: "retry", Run: run.Id, Settings: map[string]string{
			"train.stop_after": "100", "train.model_parallel.shards": "3", "train.model_parallel.split": strconv.Quote(split), "train.workers": "3",
		}})
		if err != nil {
			t.Fatal(err)
		}
		run = f.finish(run)
		checkSameOutputs(t, run, want, "digest")
		if got := runview.Step(run, "train").Assignment.GetRestore().GetVersion(); got != 12 {
			t.Errorf("the retry began after step %d, want 12", got)
		}
	})
}

func TestWarmStartDoesNotDependOnShards(t *testing.T) {
	t.Parallel()
	const earlierSteps = `
  earlier: {operator: train, with: {data: "${steps.split.train}", model: *model, optimizer: {name: adam, rate: 0.05}, epochs: 1, %s}}
  export: {operator: export, with: {model: "${steps.earlier.model}", name: earlier}}
`
	forEachSplit(t, func(t *testing.T, f *forker, split string, inputs map[string]string) {
		for _, from := range []string{"from: ${steps.earlier.model}", "from: earlier@1\n      optimizer_state: false"} {
			train := func(before, after int) *weirv1.Run {
				spec := shardable(from, "again: true", inShards(split, after)) + fmt.Sprintf(earlierSteps, inShards("layers", before))
				return f.finish(f.submit(f.client, spec, inputs))
			}
			checkSameOutputs(t, train(3, 2), train(1, 1), "digest")
		}
	})
}

func TestShardsNameThePlantedRecord(t *testing.T) {
	t.Parallel()
	forEachSplit(t, func(t *testing.T, f *forker, split string, _ map[string]string) {
		spec := edit.First(shardable(inShards(split, 3), "workers: 2"), "holdout: 0", "holdout: 0, holdout_rows: last")
		for value, problem := range map[string]string{"1e30": "loss", "1e14": "gradient"} {
			inputs := plant(t, rand.New(rand.NewPCG(1, 0)), 200, 36, value)
			run := f.watch(f.client, f.submit(f.client, spec, inputs).Id, nil)
			message := run.Failure.GetMessage()
			step, blamed := inspection.ParseFailure(message)
			if len(blamed) != 1 || !strings.Contains(message, "planted.csv:38") {
				t.Fatalf("a %s that is not finite: %s", problem, describe(run))
			}
			if first := f.inspect(run, step).Records[0]; first.Line != 38 {
				t.Errorf("a %s that is not finite: %+v ranks first", problem, first)
			}

			// A smaller value in the same record causes only a spike.
			inputs = plant(t, rand.New(rand.NewPCG(1, 0)), 200, 36, "3000")
			run = f.finish(f.submit(f.client, spec, inputs))
			got, want := f.inspect(run, step), f.inspect(run, step, "model_parallel.shards", "1")
			if got.Records[0].Line != 38 || got.Verdict != want.Verdict || !reflect.DeepEqual(got.Tensors, want.Tensors) {
				t.Errorf("with shards, the inspection is\n%+v\nwant\n%+v", got, want)
			}
		}
	})
}

func TestDivergeComparesJobsWithOtherShards(t *testing.T) {
	budget.FullOnly(t)
	t.Parallel()
	forEachSplit(t, func(t *testing.T, f *forker, split string, inputs map[string]string) {
		parent := f.finish(f.submit(f.client, shardable(inShards(split, 2)), inputs))
		for _, shards := range []string{"4", "1"} {
			fork := f.fork(parent, &weirv1.ForkRequest{At: 14}, "model_parallel.shards", shards, "optimizer.learning_rate", "0.01")
			d, err := inspection.Diverge([2]inspection.Series{f.series(parent), f.series(fork)}, 30, func(step uint64) ([2]inspection.Inspection, error) {
				return [2]inspection.Inspection{f.inspect(parent, step), f.inspect(fork, step)}, nil
			})
			if err != nil || d.Step == nil || *d.Step != 15 {
				t.Errorf("%s shards: got %+v, %v; want step 15", shards, d, err)
			}
		}
	})
}
