package worker

import (
	"cmp"
	"time"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/runtime/program"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// A module that names its stages is trained as a pipeline with any number of shards, including one (G10).

// pipelineShards returns program.Config.PipelineShards.
func pipelineShards(config *workflow.TrainConfig, e edition.Edition) int {
	if config.ModelParallel.Split != model.SplitPipeline || config.Catalog != nil || !e.Has(edition.ModulePipelines) {
		return 0
	}
	return max(config.ModelParallel.Shards, 1)
}

// configurePipeline is configureModule for a module with stages.
func (o *objective) configurePipeline(config *workflow.TrainConfig) {
	o.microBatches = cmp.Or(config.ModelParallel.MicroBatches, model.DefaultMicroBatches) * max(config.Accumulate, 1)
}

// shardGradient computes the stages of a replica's shard. It returns the loss and the tensors without a gradient.
func (pool *processPool) shardGradient(r *replica, b program.Batch, parameters []float32) (loss float64, absent []int, err error) {
	o := pool.objective
	if b.Rows == 0 {
		raw.Clear(r.gradient)
		r.count = 0
		return 0, nil, nil
	}
	s := &r.pipeline
	s.Index, s.Count, s.MicroBatches = r.shard, o.division.NumShards(), o.microBatches
	s.FirstStage, s.EndStage = o.division.StagesOf(r.shard)
	var p *program.Program
	if o.isSharded() { // Shards wait for each other, so none may keep a process to itself.
		p, s.Link = pool.procs[r.position%len(pool.procs)], r.link
	} else {
		p = <-pool.idle
		defer func() { pool.idle <- p }()
	}
	result, err := p.ShardGradient(s, parameters, b, r.gradient)
	r.busy, r.reason = 0, result.Reason
	for i, elapsed := range result.Elapsed {
		o.meter.AddStage(r.shard, s.FirstStage+i, elapsed)
		r.busy += elapsed
	}
	return result.Loss, result.Absent, err
}

// busiest returns the time that the busiest process spent on the latest gradients of the given shards.
func (pool *processPool) busiest(replicas []*replica) (longest time.Duration) {
	busy := make([]time.Duration, len(pool.procs))
	for _, r := range replicas {
		busy[r.position%len(busy)] += r.busy
		longest = max(longest, busy[r.position%len(busy)])
	}
	return longest
}
