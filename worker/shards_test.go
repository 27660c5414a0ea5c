package worker_test

import (
	"encoding/json"
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// withDeepModel gives a job two hidden layers and two replicas.
func withDeepModel(config *workflow.TrainConfig) {
	config.Model.Layers = []model.Layer{{Type: "dense", Units: 9, Activation: "tanh"}, {Type: "dropout", Rate: 0.2}, {Type: "dense", Units: 7}}
	config.Replicas, config.Epochs = 2, 6
}

// A sharded job must match the unsharded one in every fault scenario.
func TestShardingDoesNotChangeResult(t *testing.T) {
	unsharded := trainOnce(t, withDeepModel)
	for _, parallel := range []model.Parallel{
		{Shards: 2, Split: model.SplitLayers}, {Shards: 2, Split: model.SplitPipeline, MicroBatches: 3},
	} {
		t.Run(parallel.Split, func(t *testing.T) {
			got := sameInScenarios(t, func(config *workflow.TrainConfig) {
				withDeepModel(config)
				config.ModelParallel = parallel
			})
			got.Chains = unsharded.Chains // The partition boundaries differ.
			if got != unsharded {
				t.Errorf("got %+v, want %+v", got, unsharded)
			}
		})
	}
}

// Each shard of each replica has its own worker.
func TestTwoReplicasOfTwoShardsFor200Steps(t *testing.T) {
	long := func(config *workflow.TrainConfig) {
		withDeepModel(config)
		config.Epochs, config.CheckpointEvery = 20, 1000
	}
	whole := trainOnce(t, long)
	for _, split := range []string{model.SplitLayers, model.SplitPipeline} {
		synctest.Test(t, func(t *testing.T) {
			config := trainConfig(t)
			long(&config)
			config.ModelParallel = model.Parallel{Shards: 2, Split: split, MicroBatches: map[string]int{model.SplitPipeline: 2}[split]}
			g := newGang(t, config)
			g.begin(4, 2)
			if got := g.wait(); got.Versions != "200" || got.Digest != whole.Digest || got.Loss != whole.Loss {
				t.Errorf("%s: got %+v, want %+v", split, got, whole)
			}
		})
	}
}

// Each shard of each replica has its own worker. Workers of the last shard fail mid-job, and again between the last
// version and its loss and digest.
func TestShardWorkerFailuresDoNotChangeResult(t *testing.T) {
	whole := trainOnce(t, withDeepModel)
	last, err := strconv.ParseUint(whole.Versions, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	for _, split := range []string{model.SplitLayers, model.SplitPipeline} {
		synctest.Test(t, func(t *testing.T) {
			config := trainConfig(t)
			withDeepModel(&config)
			config.ModelParallel = model.Parallel{Shards: 3, Split: split}
			g := newGang(t, config)
			seen := g.afterCheckpoint(14)
			g.begin(6, 2)
			<-seen
			seen = g.afterCheckpoint(last)
			g.replaceWorker(5)
			<-seen
			g.replaceWorker(4)
			if got := g.wait(); got.Digest != whole.Digest || got.Loss != whole.Loss {
				t.Errorf("%s: got %+v, want %+v", split, got, whole)
			}
			checkEvaluates(t, g)
		})
	}
}

// checkEvaluates evaluates a gang's model. The operator verifies its digest.
func checkEvaluates(t *testing.T, g *gang) {
	var trained model.Trained
	if err := json.Unmarshal([]byte(g.modelOutput), &trained); err != nil {
		t.Fatal(err)
	}
	config, err := json.Marshal(workflow.EvaluateConfig{Data: g.config.Data, Model: trained})
	if err != nil {
		t.Fatal(err)
	}
	step := worker.Step{Spec: &weirv1.TaskSpec{Config: string(config)}, Store: g.store, Logger: slog.New(slog.DiscardHandler)}
	outputs, err := worker.Evaluate(t.Context(), step)
	if err != nil || outputs["records"] != g.config.Data.Records {
		t.Errorf("evaluation: %v, %v", outputs, err)
	}
}

func TestClippingDoesNotDependOnTheShards(t *testing.T) {
	in := func(parallel model.Parallel) func(*workflow.TrainConfig) {
		return func(config *workflow.TrainConfig) {
			withDeepModel(config)
			config.ModelParallel, config.ClipNorm = parallel, 0.1
		}
	}
	want := trainOnce(t, in(model.Parallel{Shards: 1, Split: model.SplitPipeline}))
	for _, parallel := range []model.Parallel{{Shards: 2, Split: model.SplitLayers}, {Shards: 3, Split: model.SplitPipeline}} {
		if got := sameInScenarios(t, in(parallel), "three servers"); got.Digest != want.Digest {
			t.Errorf("%+v: digest = %s, want %s", parallel, got.Digest, want.Digest)
		}
	}
}

// The codec depends on partition boundaries (G1), so only sharded jobs can be compared with each other.
func TestShardingWithClippingAndCodecIsDeterministic(t *testing.T) {
	sameInScenarios(t, func(config *workflow.TrainConfig) {
		withDeepModel(config)
		config.ModelParallel = model.Parallel{Shards: 2, Split: model.SplitLayers}
		config.ClipNorm, config.Codec, config.NonFinite = 0.1, "int8", "skip"
	}, "a lost worker", "three servers")
}
