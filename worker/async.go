package worker

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/paramserver"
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

// resume pulls the version from which this worker continues, and restores the clocks of its replicas.
func (t *trainer) resume(client *paramserver.Client, s *replicaSet) (version uint64, err error) {
	version, t.summary, err = client.Join(t.parameters, func(version uint64) []paramserver.Rows {
		t.cfg.Faults.At(fault.VersionFound, version)
		return s.prepare(version)
	}, t.lostUpdates)
	if err != nil || !t.async {
		return version, err
	}
	marks := client.LastMarks()
	if lost := t.countLost(marks.Lowest); lost > 0 {
		t.lostUpdates += lost
		t.cfg.metrics.lost.Add(float64(lost))
		t.cfg.Logger.Warn("updates lost with a parameter server", "updates", lost, "lineage", t.assignment.GetLineage())
		if marks, err = client.Marks(t.lostUpdates); err != nil {
			return 0, err
		}
	}
	s.coverFrom = 0
	for _, r := range s.replicas {
		r.clock = marks.Lowest[r.index]
		s.coverFrom = max(s.coverFrom, marks.Highest[r.index])
		if t.codec == codec.TopK && r.clock > 0 {
			t.cfg.metrics.residuals.Inc()
		}
	}
	t.prevReplicas, t.prevLineage = s.replicas, t.assignment.GetLineage()
	return version, nil
}

// countLost returns how many training steps of this worker's replicas were lost in a rollback to a checkpoint.
func (t *trainer) countLost(marks []uint64) int {
	if t.prevLineage == t.assignment.GetLineage() {
		return 0
	}
	lost := uint64(0)
	for _, r := range t.prevReplicas {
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

// advanceClocks records that all partitions have applied the step that produced version.
func (s *replicaSet) advanceClocks(version uint64) {
	for _, r := range s.replicas {
		r.clock = max(r.clock, version)
	}
}

// digestFrozen completes the checkpoint of a version in the background. The servers freeze the version once the slowest
// replica reaches it. On failure the checkpoint is marked as abandoned, so that another one can start.
func (t *trainer) digestFrozen(ctx context.Context, version uint64) {
	a := t.assignment
	t.reports.Go(func() {
		if err := t.reportFrozen(ctx, a, version); err != nil && ctx.Err() == nil {
			t.cfg.Logger.Info("checkpoint abandoned", "version", version, "err", err)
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
