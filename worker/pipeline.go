package worker

import (
	"cmp"
	"time"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// A module that names its stages is trained as a pipeline with any number of shards, including one (G10).

// pipelineShards returns program.Config.PipelineShards.
func pipelineShards(config *workflow.TrainConfig, e edition.Edition) int {
	if config.ModelParallel.Split != model.SplitPipeline || config.Catalog != nil || !e.Has(encoding.ModulePipelines) {
		return 0
	}
	return max(config.ModelParallel.Shards, 1)
}

// configurePipeline is configureModule for a module with stages.
func (o *objective) configurePipeline(config *workflow.TrainConfig) {
	o.microBatches = cmp.Or(config.ModelParallel.MicroBatches, model.DefaultMicroBatches) * max(config.Accumulate, 1)
}

// pipelineShard prepares a replica's shard for a pass. parameters are the shard's, at the step that its seat has begun.
func (o *objective) pipelineShard(r *replica, parameters []float32) (*program.Shard, error) {
	s := &r.pipeline
	s.Index, s.Count, s.MicroBatches = r.shard, o.division.NumShards(), o.microBatches
	s.FirstStage, s.EndStage = o.division.StagesOf(r.shard)
	s.Loans = o.division.Loans()
	if !o.isSharded() {
		return s, nil
	}
	s.Link = r.link
	if s.IsGuest() { // It has its tied tensors from a shardProbe.
		return s, nil
	}
	version, common := r.seat.ForStep()
	return s, s.ShareTies(common, version, parameters)
}

// shardGradient computes the stages of a replica's shard. It returns the loss and the tensors without a gradient.
func (pool *processPool) shardGradient(r *replica, b program.Batch, parameters []float32) (loss float64, absent []int, err error) {
	o := pool.objective
	if b.Rows == 0 {
		raw.Clear(r.gradient)
		r.count = 0
		return 0, nil, nil
	}
	s, err := o.pipelineShard(r, parameters)
	if err != nil {
		return 0, nil, err
	}
	var p *program.Program
	if o.isSharded() { // Shards wait for each other, so none may keep a process to itself.
		p = pool.procs[r.position%len(pool.procs)]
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
