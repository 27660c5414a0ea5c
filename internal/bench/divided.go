package bench

import (
	"context"
	"fmt"
	"math"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// trainDivided adds rows for a training whose model is divided: what its largest worker has in memory, and what a record costs.
func (s *suite) trainDivided(ctx context.Context, w Workload) error {
	memory := figure{
		name: "train/" + w.Name + "/memory", unit: "MiB", clock: "wall",
		against: "the largest worker of the same job without model parallelism (same digest)",
	}
	price := figure{
		name: "train/" + w.Name + "/division", unit: "µs/record", clock: "processor",
		against: "all processes of the same job without model parallelism (same digest)",
	}
	if !w.Config.ModelParallel.Active() || !s.wants(memory.name) && !s.wants(price.name) {
		return nil
	}
	w.Config.Epochs, w.Config.CheckpointEvery = 1, math.MaxInt32
	whole := w
	whole.Config.ModelParallel = model.Parallel{}
	whole.Config.Workers = min(w.Config.Workers, w.Config.Replicas)
	var sizes, prices [2][]float64
	var digests [2]string
	for i, w := range []Workload{w, whole} {
		result, err := s.trainOnce(ctx, w, w.Config.Servers)
		if err != nil {
			return err
		}
		digests[i] = result.digest
		sizes[i] = append(sizes[i], float64(result.memory)/(1<<20))
		prices[i] = append(prices[i], float64(result.used.Microseconds())/float64(w.Config.Data.Records))
	}
	if digests[0] != digests[1] {
		return fmt.Errorf("determinism violated: the model digest is %s with model parallelism, but %s without it", digests[0], digests[1])
	}
	if s.wants(memory.name) && sizes[0][0] > 0 { // Not every system tells.
		s.add(memory, sizes[0], sizes[1])
	}
	if s.wants(price.name) {
		s.add(price, prices[0], prices[1])
	}
	return nil
}

// dividedWorkloads are trainings of a network with 40 million parameters, whose two shards have workers of their own.
func dividedWorkloads(network workflow.TrainConfig) []Workload {
	network.Workers = 2 * network.Replicas
	network.Model.Layers = []model.Layer{{Type: "dense", Units: 4096}, {Type: "dense", Units: 4096}, {Type: "dense", Units: 4864}}
	layers, pipeline := network, network
	layers.ModelParallel = model.Parallel{Shards: 2, Split: model.SplitLayers}
	pipeline.ModelParallel = model.Parallel{Shards: 2, Split: model.SplitPipeline, MicroBatches: 4}
	return []Workload{{Name: "divided/layers", Config: layers, large: true}, {Name: "divided/pipeline", Config: pipeline, large: true}}
}
