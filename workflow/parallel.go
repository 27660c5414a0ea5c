package workflow

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/model"
)

// defaultMicroBatches keeps the two shards of a pipeline busy 80% of the time.
const defaultMicroBatches = 4

// parallelType is the type of the setting "model_parallel".
var parallelType = objectOf(
	Setting{Name: "shards", Default: 1, Early: true, Type: Type{Kind: Integer, Range: between(1, model.MaxShards)}, Doc: "Number of model shards. Each shard can run on a different worker, so no worker has to hold the whole model. It affects throughput and memory, not the result, except for rounding differences with 'clip_norm' or 'codec: int8'."},
	Setting{Name: "split", Type: oneOf(model.SplitLayers, model.SplitPipeline), Doc: "Sharding strategy. 'layers' (tensor parallelism) gives each shard an equal part of the units of every dense layer. 'pipeline' (pipeline parallelism) gives each shard consecutive layers of any type. Default: layers."},
	Setting{Name: "micro_batches", Type: Type{Kind: Integer, Range: between(1, model.MaxMicroBatches)}, Doc: "For 'split: pipeline': number of micro-batches per batch, which lets the shards work concurrently. Default: 4."},
)

// parallelRule fills in the defaults of model parallelism, and rejects settings that conflict with it.
func parallelRule(config map[string]any, with *node) (setting, problem string) {
	parallel := config["model_parallel"].(map[string]any)
	shards := toUint64(parallel["shards"])
	if given := with.get("model_parallel"); given != nil && len(given.fields) > 0 && given.get("shards") == nil {
		return "model_parallel", "model_parallel requires the number of shards; for example, add 'shards: 2'"
	}
	if shards == 1 {
		return "", ""
	}
	if parallel["split"] == nil {
		parallel["split"] = model.SplitLayers
	}
	if parallel["split"] == model.SplitPipeline && parallel["micro_batches"] == nil {
		parallel["micro_batches"] = defaultMicroBatches
	}
	_, doubles := config["double_after"]
	switch mode, replicas, partitions := config["mode"], toUint64(config["replicas"]), toUint64(config["partitions"]); {
	case mode != ModeSync:
		return "model_parallel.shards", fmt.Sprintf("model_parallel requires mode 'sync', because the shards compute each training step together; got mode '%v'", mode)
	case doubles:
		return "double_after", "speculate_after is not supported with model_parallel, because another worker cannot compute a sharded replica; remove speculate_after"
	case replicas*shards > maxGang:
		return "model_parallel.shards", fmt.Sprintf("%d replicas with %d shards each exceed the limit of %d", replicas, shards, maxGang)
	case partitions < shards:
		return "model_parallel.shards", fmt.Sprintf("%d partitions for %d shards: each shard needs at least one partition", partitions, shards)
	}
	return shardingRule(parallel, config["model"])
}

// shardingRule checks that the model can be sharded, as far as is possible without its data.
func shardingRule(parallel map[string]any, config any) (setting, problem string) {
	var spec model.Spec
	var p model.Parallel
	if json.Unmarshal([]byte(encodeJSON(config)), &spec) != nil || json.Unmarshal([]byte(encodeJSON(parallel)), &p) != nil ||
		p.Split != model.SplitLayers && p.Split != model.SplitPipeline {
		return "", "" // Some settings come from another step. The task validates them again.
	}
	if err := p.Validate(spec); err != nil {
		return "model_parallel.shards", strings.TrimPrefix(err.Error(), "model: ")
	}
	return "", ""
}
