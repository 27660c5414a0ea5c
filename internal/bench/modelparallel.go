package bench

import (
	"context"
	"fmt"
	"math"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// trainModelParallel adds rows for a model-parallel job: the peak memory of its largest worker and the CPU time per
// record.
func (s *suite) trainModelParallel(ctx context.Context, w Workload) error {
	memory := benchmark{
		name: "train/" + w.Name + "/memory", unit: "MiB", clock: "wall",
		against: "the largest worker of the same job without model parallelism (same digest)",
	}
	cost := benchmark{
		name: "train/" + w.Name + "/division", unit: "µs/record", clock: "processor",
		against: "all processes of the same job without model parallelism (same digest)",
	}
	if !w.Config.ModelParallel.Active() || !s.selected(memory.name) && !s.selected(cost.name) {
		return nil
	}
	w.Config.Epochs, w.Config.CheckpointEvery = 1, math.MaxInt32
	whole := w
	whole.Config.ModelParallel = model.Parallel{}
	whole.Config.Workers = min(w.Config.Workers, w.Config.Replicas)
	var sizes, costs [2][]float64
	var digests [2]string
	for i, w := range []Workload{w, whole} {
		result, err := s.trainOnce(ctx, w, w.Config.Servers)
		if err != nil {
			return err
		}
		digests[i] = result.digest
		sizes[i] = append(sizes[i], float64(result.memory)/(1<<20))
		costs[i] = append(costs[i], float64(result.used.Microseconds())/float64(w.Config.Data.Records))
	}
	if digests[0] != digests[1] {
		return fmt.Errorf("determinism violated: the model digest is %s with model parallelism, but %s without it", digests[0], digests[1])
	}
	if s.selected(memory.name) && sizes[0][0] > 0 { // Not every OS reports it.
		s.add(memory, sizes[0], sizes[1])
	}
	if s.selected(cost.name) {
		s.add(cost, costs[0], costs[1])
	}
	return nil
}

// modelParallelWorkloads returns jobs that train a network with 40 million parameters, split into two shards on
// separate workers.
func modelParallelWorkloads(network workflow.TrainConfig) []Workload {
	network.Workers = 2 * network.Replicas
	network.Model.Layers = []model.Layer{{Type: "dense", Units: 4096}, {Type: "dense", Units: 4096}, {Type: "dense", Units: 4864}}
	layers, pipeline := network, network
	layers.ModelParallel = model.Parallel{Shards: 2, Split: model.SplitLayers}
	pipeline.ModelParallel = model.Parallel{Shards: 2, Split: model.SplitPipeline, MicroBatches: 4}
	return []Workload{{Name: "divided/layers", Config: layers, large: true}, {Name: "divided/pipeline", Config: pipeline, large: true}}
}
