package worker

import (
	"context"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// Under model parallelism, a worker runs shards of replicas. Each shard has a paramserver.Seat in the exchange of its
// model group, and all shards run concurrently, because they wait for each other. A worker holds only the parameters of
// its own shards, even when it computes the final digest.

// isSharded reports whether the model has several shards.
func (o *objective) isSharded() bool { return o.division.NumShards() > 1 }

// leaf splits an index of an assignment into replica and shard.
func (o *objective) leaf(index int) (replica, shard int) {
	return index % o.plan.Replicas, index / o.plan.Replicas
}

// assignedIndices returns the indices that an assignment gives to this worker, in ascending order.
func (t *trainer) assignedIndices(a *weirv1.Assignment) []uint32 {
	for _, member := range a.GetWorkers() {
		if member.GetTaskId() == t.cfg.TaskID {
			return member.GetIndices()
		}
	}
	return nil
}

// shards returns the first and last shard of the given sorted indices.
func (o *objective) shards(indices []uint32) (first, last int) {
	_, first = o.leaf(int(indices[0]))
	_, last = o.leaf(int(indices[len(indices)-1]))
	return first, last
}

// shardParameters returns the part of this worker's parameters that belongs to a replica's shard.
func (s *replicaSet) shardParameters(r *replica, parameters []float32) []float32 {
	start, _ := s.objective.division.Range(s.replicas[0].shard)
	first, end := s.objective.division.Range(r.shard)
	return parameters[first-start : end-start]
}

// isOfReplicaZero reports whether an index of an assignment is replica 0, or one of its shards.
func (o *objective) isOfReplicaZero(index uint32) bool {
	replica, _ := o.leaf(int(index))
	return replica == 0
}

// shardedJob is a job with model parallelism.
type shardedJob struct {
	job
	gradientLoop
}

// awaitStep announces the last version to the other shards. A shard that rejoined just before that version was published
// waits for the activations of the last step. Only a message of a later step shows that those activations will not
// arrive.
func (j *shardedJob) awaitStep(ctx context.Context, version uint64) (more bool, err error) {
	if more, err = j.job.awaitStep(ctx, version); more || err != nil {
		return more, err
	}
	return false, j.set.announce(version)
}

// compute records the time in which a module's processes wait for other shards as waiting time.
func (j *shardedJob) compute(ctx context.Context, step *trainingStep) error {
	err := j.job.compute(ctx, step)
	if err == nil && j.pool != nil {
		j.meter.Shift(timing.Compute, timing.WaitWorkers, time.Since(step.start)-j.pool.busiest(j.set.replicas))
	}
	return err
}

// wantsCheckpoint follows the decision of shard 0. The workers with shards of replica 0 exchange that decision only at
// multiples of checkpoint_every or of agreeEvery.
func (j *shardedJob) wantsCheckpoint(version uint64) (bool, error) {
	wanted, err := j.job.wantsCheckpoint(version)
	if err != nil || version == j.versions() {
		return wanted, err
	}
	if !j.isAtInterval(version) && version%j.agreeEvery() != 0 {
		return false, nil
	}
	return j.set.agreeOnCheckpoint(version-1, wanted)
}

// agreeEvery returns the interval, in versions, at which the workers with shards of replica 0 agree on a checkpoint.
// For a large model it is 1: its steps are long enough to hide the exchange, and a preemption must not wait for many of
// them.
func (j *shardedJob) agreeEvery() uint64 {
	const largeModel = 1 << 22
	if j.model.NumParameters() >= largeModel {
		return 1
	}
	return 16
}

// assist computes this worker's shards of the final loss, which the lead worker cannot compute alone.
func (j *shardedJob) assist(context.Context) (err error) {
	if len(j.set.leadShards()) > 0 {
		_, err = j.finalLoss()
	}
	return err
}

// joinExchange connects every shard to its model group until cleanup is called.
func (g gradientLoop) joinExchange(ctx context.Context) (cleanup func()) {
	ctx, g.set.interrupt = context.WithCancelCause(ctx)
	for _, r := range g.set.replicas {
		r.seat = paramserver.NewSeat(ctx, g.clientConfig(g.assignment), g.assignment, r.index, r.shard)
		r.link = r.seat
		r.seat.MayDiffer = g.pool != nil && !g.pool.layout.Repeatable
	}
	return func() {
		g.set.interrupt(nil)
		for _, r := range g.set.replicas {
			r.seat.Close()
		}
	}
}

// runConcurrently calls work for the given shards concurrently. The first error cancels all exchanges, because the
// other shards would otherwise wait forever.
func (s *replicaSet) runConcurrently(replicas []*replica, work func(r *replica) error) error {
	var running sync.WaitGroup
	var once sync.Once
	var firstErr error
	meter := s.objective.meter
	for _, r := range replicas {
		meter.BeginWork()
		running.Go(func() {
			defer meter.EndWork()
			if err := work(r); err != nil {
				once.Do(func() {
					firstErr = err
					s.interrupt(err)
				})
			}
		})
	}
	defer meter.EndWait(meter.BeginWait(weirv1.ProcessWait_CAUSE_SHARDS))
	running.Wait()
	return firstErr
}

// computeShards computes the gradients of all of this worker's shards in training step t.
func (s *replicaSet) computeShards(t uint64, parameters []float32) error {
	return s.runConcurrently(s.replicas, func(r *replica) error {
		r.seat.Begin(t, r.index, 0)
		return s.objective.computeShard(s.objective.division, r, t, s.shardParameters(r, parameters))
	})
}

// computeShard is loadBatch and compute for one shard of a replica.
func (o *objective) computeShard(d *model.Division, r *replica, t uint64, parameters []float32) (err error) {
	if err := o.loadBatch(r, t); err != nil {
		return err
	}
	if o.external != nil {
		return o.external.gradient(r, t, parameters)
	}
	r.current.batch.Draws = o.randomKey(r, t)
	r.loss, err = d.Gradient(r.workspace, r.shard, r.link, parameters, r.current.batch, r.gradient)
	r.count = r.current.batch.Rows
	return err
}

// leadShards returns the shards of replica 0 that this worker runs.
func (s *replicaSet) leadShards() (shards []*replica) {
	for _, r := range s.replicas {
		if r.index == 0 {
			shards = append(shards, r)
		}
	}
	return shards
}

// agreeOnCheckpoint returns whether to freeze the version that training step t produces. Every partition takes that
// decision from replica 0 (H1), whose shards may run on several workers, so shard 0 decides and broadcasts it.
func (s *replicaSet) agreeOnCheckpoint(t uint64, wanted bool) (bool, error) {
	return s.agree(t, 1, wanted)
}

// agree waits for a decision of the lead worker, and returns it. A worker without a shard of replica 0 keeps its own.
func (s *replicaSet) agree(t uint64, round int, wanted bool) (bool, error) {
	for _, r := range s.leadShards() { // in ascending order
		r.seat.Begin(t, 0, round)
		var err error
		if wanted, err = r.seat.Settle(wanted); err != nil {
			return false, err
		}
	}
	return wanted, nil
}

// shardedLoss is objective.loss for a sharded model: the shards of replica 0 compute every replica in turn. version is
// the final version, which parameters holds.
func (s *replicaSet) shardedLoss(version, t uint64, parameters []float32) (float64, error) {
	o := s.objective
	division := o.division.InOnePiece()
	shards := s.leadShards()
	sums, counts := make([]float64, o.division.NumShards()), make([]int, o.division.NumShards())
	err := s.runConcurrently(shards, func(r *replica) (err error) {
		defer func() { r.index = 0 }()
		sums[r.shard] = shard.Fold(shard.Subtree{Lo: 0, Hi: o.plan.Replicas}, func(node shard.Subtree) (float64, bool) {
			if node.Hi-node.Lo > 1 || err != nil {
				return 0, err != nil
			}
			r.index = node.Lo
			r.seat.Begin(version, r.index, int(version-t))
			err = o.computeShard(division, r, t, s.shardParameters(r, parameters))
			counts[r.shard] += r.count
			return r.loss, true
		}, func(left, right float64) float64 { return left + right })
		return err
	})
	switch sum, count := sums[shards[0].shard], counts[shards[0].shard]; {
	case count > 0 || err != nil:
		return sum / float64(count), err
	case t > 0: // The step has no tokens.
		return s.shardedLoss(version, t-1, parameters)
	}
	return 0, Permanent(errNoTokens)
}

// digestSharded returns the digest of the whole model at a version, which it streams from the servers (G6).
func (t *trainer) digestSharded(client *paramserver.Client, version uint64) (string, error) {
	return t.division.Digest(func(dst []float32, first int) error { return client.Read(version, dst, first) })
}
