package worker

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/workflow"
)

// In the ssp and async modes, replicas do not wait for each other. Each replica has a clock: the number of its training
// steps that every partition has applied. A worker resumes from the lowest clock among its replicas and skips the
// replicas that are ahead of it.

// consistency is the synchronization model of a training job: it bounds how far replicas may drift apart.
type consistency struct {
	async     bool   // replicas do not step in lockstep
	staleness uint64 // number of other replicas' steps that a pull may lack
}

func consistencyOf(config *workflow.TrainConfig) consistency {
	switch config.Mode {
	case workflow.ModeSSP:
		return consistency{async: true, staleness: uint64(max(config.Staleness, 0))}
	case workflow.ModeAsync:
		return consistency{async: true, staleness: training.Unbounded}
	}
	return consistency{}
}

// asyncJob is a job in the mode ssp or async.
type asyncJob struct {
	job
	gradientLoop
}

// join also restores the clocks of this worker's replicas.
func (j *asyncJob) join(ctx context.Context) (uint64, error) {
	version, err := j.job.join(ctx)
	if err != nil {
		return 0, err
	}
	marks := j.client.LastMarks()
	if lost := j.countLost(marks.Lowest); lost > 0 {
		j.lostUpdates += lost
		j.cfg.metrics.lost.Add(float64(lost))
		j.cfg.Logger.Warn("updates lost with a parameter server", "updates", lost, "lineage", j.assignment.GetLineage())
		if marks, err = j.client.Marks(j.lostUpdates); err != nil {
			return 0, err
		}
	}
	j.set.coverFrom = 0
	for _, r := range j.set.replicas {
		r.clock = marks.Lowest[r.index]
		j.set.coverFrom = max(j.set.coverFrom, marks.Highest[r.index])
		if j.codec == codec.TopK && r.clock > 0 {
			j.cfg.metrics.residuals.Inc()
		}
	}
	j.prevReplicas, j.prevLineage = j.set.replicas, j.assignment.GetLineage()
	return version, nil
}

// wantsCheckpoint reports whether a periodic checkpoint is due. The finish method requests the checkpoint of the last
// version, and the yield method requests the checkpoint for a preemption. Both methods wait for all replicas.
func (j *asyncJob) wantsCheckpoint(version uint64) (bool, error) {
	return version != j.versions() && j.isCheckpointDue(j.isAtInterval(version)), nil
}

func (j *asyncJob) published(step *trainingStep) error {
	for _, r := range j.set.replicas {
		r.clock = max(r.clock, step.version+1)
	}
	step.summary.Frozen = step.summary.Frozen || step.freeze // The servers freeze the version once the slowest replica reaches it.
	return j.job.published(step)
}

// finish waits for the slowest replica, and requests the checkpoint of the last version.
func (j *asyncJob) finish(ctx context.Context) (map[string]any, error) {
	if _, err := j.client.Last(j.last, j.parameters, j.set.prepare(j.last)...); err != nil {
		return nil, err
	}
	marks, err := j.client.Marks(j.lostUpdates)
	if err != nil {
		return nil, err
	}
	outputs, err := j.job.finish(ctx)
	if err == nil {
		outputs["lost"] = marks.Lost
	}
	return outputs, err
}

// countLost returns how many training steps of this worker's replicas were lost in a rollback to a checkpoint.
func (j *asyncJob) countLost(marks []uint64) int {
	if j.prevLineage == j.assignment.GetLineage() {
		return 0
	}
	lost := uint64(0)
	for _, r := range j.prevReplicas {
		lost += r.clock - min(r.clock, marks[r.index])
	}
	return int(lost)
}

// topKState holds the gradient values that the top-k codec has not sent yet. It is not checkpointed, so it is lost
// whenever the worker rejoins the job.
type topKState struct {
	sparsifier codec.Sparsifier
	residual   []float32
}

// sparsify keeps the largest values of each partition in the replica's gradient, and carries the rest over to the next
// step.
func (o *objective) sparsify(r *replica) {
	if r.topK.residual == nil {
		r.topK.residual = make([]float32, len(r.gradient))
	}
	for p := range o.partitions {
		first, end := shard.Range(len(r.gradient), o.partitions, p)
		r.topK.sparsifier.Sparsify(r.gradient[first:end], r.topK.residual[first:end])
	}
}

// digestFrozen completes the checkpoint of a version in the background. The servers freeze the version once the slowest
// replica reaches it. On failure the checkpoint is marked as abandoned, so that another one can start.
func (t *trainer) digestFrozen(ctx context.Context, version uint64) {
	a := t.assignment
	t.inBackground(func() {
		if err := t.reportFrozen(ctx, a, version); err != nil && ctx.Err() == nil {
			t.cfg.Logger.Info("checkpoint abandoned", "step", version, "err", err)
			t.abandonedCheckpoint.Store(version)
		}
	})
}

func (t *trainer) reportFrozen(ctx context.Context, a *weirv1.Assignment, version uint64) error {
	client, err := t.connect(ctx, a)
	if err != nil {
		return err
	}
	defer t.clients.close(client)
	if t.isSharded() {
		digest, err := t.digestSharded(client, version)
		if err != nil {
			return err
		}
		return t.reportDigest(ctx, a, version, digest, false)
	}
	parameters := make([]float32, t.model.NumParameters())
	tables, err := client.Frozen(version, parameters)
	if err != nil {
		return err
	}
	return t.reportDigest(ctx, a, version, t.model.Digest(parameters, tables...), false)
}
