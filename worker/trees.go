package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/runtime/trainspec"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/treelog"
)

// treeTrainer is the training loop of a job that trains gradient-boosted trees (rules GB1 to GB6 in training/DESIGN.md).
// Assignments, checkpoints and preemption work as in any job, through the embedded trainer.
type treeTrainer struct {
	*trainer
	data *treeData
	// lastRound is the round after which the job ends at the latest: all rounds, or fewer under successive halving.
	lastRound int
	// ranges are in ascending order. They outlive an assignment, because rebuilding one reads all its rows once per tree.
	ranges []*rowRange

	savedRounds int           // rounds in the scores that this worker stored last
	saving      chan struct{} // semaphore, held while they are being stored

	candidates    []float32
	contributions []paramserver.Contribution
	reported      int // rounds whose losses are in the metric series
}

// noRows is the table argument of a pull that reads only the dense vector.
var noRows = []paramserver.Rows{{}}

// trainTrees implements the "train" operator for a model of trees.
func (t *trainer) trainTrees(ctx context.Context) (map[string]any, error) {
	config, err := trainspec.NewTrees(&t.config, t.step.Spec.GetSeed())
	if err == nil {
		t.model, err = model.New(t.config.Model, t.config.Data.Schema)
	}
	if err == nil {
		t.division, err = t.model.Divide(model.Parallel{}, t.config.Model)
	}
	if err != nil {
		return nil, Permanent(err)
	}
	data, release, err := t.openTreeData(ctx, config)
	if err != nil {
		return nil, err
	}
	defer release()
	t.cfg.Faults.At(fault.RecordsOpened, fault.LatestVersion)
	t.plan, t.parameters = dataloader.Plan{Replicas: t.config.Replicas}, make([]float32, config.DenseLen())
	fraction := max(int(t.step.Spec.GetFraction()), 1)
	t.trees = &treeTrainer{trainer: t, data: data, lastRound: (config.Rounds + fraction - 1) / fraction, saving: make(chan struct{}, 1)}
	return t.runJob(ctx)
}

// join trains the assigned replicas to the last version. The lead worker then returns the outputs; the others wait until
// ctx is done.
func (t *treeTrainer) join(ctx, taskCtx context.Context, assigned []uint32) (map[string]any, error) {
	client, err := t.connect(ctx, t.assignment)
	if err != nil {
		return nil, err
	}
	defer t.clients.close(client)
	version, _, err := client.Join(t.parameters, func(version uint64) []paramserver.Rows {
		t.cfg.Faults.At(fault.VersionFound, version)
		return noRows
	}, 0)
	if err != nil {
		return nil, err
	}
	t.cfg.Faults.At(fault.VersionRead, version)
	if err := t.restoreRanges(ctx, client, version, assigned); err != nil {
		return nil, err
	}
	isLead := assigned[0] == 0
	if isLead {
		if err := t.storeModelSpec(ctx); err != nil {
			return nil, err
		}
		if err := t.openSeries(ctx); err != nil {
			return nil, err
		}
	}
	t.cfg.Faults.At(fault.Published, version)
	for joined := version; !t.isLast(version); version++ {
		if err := t.membership.beginStep(); err != nil {
			return nil, err
		}
		if t.orders.preempted.Load() {
			if err := t.yieldSync(ctx, isLead, version, t.requestedCheckpoint == version && version > joined); err != nil {
				return nil, err
			}
		}
		if err := t.runStep(taskCtx, client, version, isLead); err != nil {
			return nil, err
		}
	}
	t.last = version
	if err := t.endSteps(); err != nil {
		return nil, err
	}
	if isLead {
		return t.finish(ctx, client)
	}
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

// source reads the job's table at a version.
func (t *treeTrainer) source(client *paramserver.Client, version uint64) treelog.Source {
	return func(keys []uint64, values []float32) error {
		_, err := client.Pull(version, t.parameters, paramserver.Rows{Keys: keys, Values: values})
		return err
	}
}

// restoreRanges makes t.ranges cover the assigned replicas at a version. It keeps the ranges that are still assigned and
// at that step, and rebuilds the others from the stored records (GB5).
func (t *treeTrainer) restoreRanges(ctx context.Context, client *paramserver.Client, version uint64, assigned []uint32) error {
	missing := make(map[int]bool)
	for _, replica := range assigned {
		missing[int(replica)] = true
	}
	stored := max(version, 1) - 1 // The records of a version come from the candidates of the one before.
	t.ranges = slices.DeleteFunc(t.ranges, func(r *rowRange) bool {
		keep := r.applied == stored || r.applied == version
		for replica := r.Lo; replica < r.Hi; replica++ {
			keep = keep && missing[replica]
		}
		for replica := r.Lo; keep && replica < r.Hi; replica++ {
			delete(missing, replica)
		}
		return !keep
	})
	if len(missing) == 0 {
		return nil
	}
	source := t.source(client, version)
	head, err := source.Head()
	if err != nil {
		return err
	}
	records, err := source.Records(head)
	if err != nil {
		return err
	}
	start := time.Now()
	subtrees := t.loadScores(ctx, t.data.divide(func(replica int) bool { return missing[replica] }))
	ranges := make([]*rowRange, len(subtrees))
	if err := inParallel(len(ranges), func(i int) (err error) {
		if ranges[i], err = t.data.restore(ctx, subtrees[i].Subtree, records, subtrees[i].scores); err == nil {
			ranges[i].applied = stored
		}
		return err
	}); err != nil {
		return err
	}
	if rounds := ranges[0].Rounds(); rounds > 0 {
		recomputed := slices.MaxFunc(ranges, func(a, b *rowRange) int { return a.recomputed - b.recomputed }).recomputed
		t.cfg.Logger.Info("scores restored", "replicas", len(missing), "rounds", rounds, "recomputed", recomputed, "took", time.Since(start))
		t.savedRounds = min(t.savedRounds, rounds-recomputed)
	}
	t.ranges = append(t.ranges, ranges...)
	slices.SortFunc(t.ranges, func(a, b *rowRange) int { return a.Lo - b.Lo })
	return nil
}

// scoredRounds returns the number of rounds whose losses are known, or -1 before those of the base scores are.
func (r *rowRange) scoredRounds() int { return len(r.History()) - 1 }

// hasEnded reports whether a range has applied the candidates that end the job. All workers reach the same decision in
// the same step (GB4).
func (t *treeTrainer) hasEnded(r *rowRange) bool { return r.Done() || r.scoredRounds() >= t.lastRound }

// isLast reports whether a version is the last: the step that produced it ended the job, and so stored the model.
func (t *treeTrainer) isLast(version uint64) bool {
	r := t.ranges[0]
	return r.applied+1 == version && t.hasEnded(r)
}

// compute applies the candidates of a version, and returns the contributions to the next.
func (t *treeTrainer) compute(version uint64) ([]paramserver.Contribution, error) {
	defer t.meter.End(t.meter.Begin(timing.Compute))
	t.candidates = t.data.config.AppendCandidates(t.candidates[:0], t.parameters)
	if err := inParallel(len(t.ranges), func(i int) (err error) {
		r, partitions := t.ranges[i], t.config.Partitions
		if r.applied < version {
			if r.records, err = r.Apply(t.candidates); err != nil {
				return Permanent(err)
			}
			r.applied = version
		}
		if r.payloads == nil {
			r.payloads = make([][]int64, partitions)
		}
		for p := range r.payloads {
			r.payloads[p] = r.Payload(r.payloads[p][:0], p, partitions)
		}
		return nil
	}); err != nil {
		return nil, err
	}
	t.contributions = t.contributions[:0]
	for _, r := range t.ranges {
		var rows shard.RowGradients
		if r.Lo == 0 {
			var encoded []byte
			if t.hasEnded(r) {
				var err error
				if encoded, err = t.encodeForest(r); err != nil {
					return nil, Permanent(err)
				}
			}
			rows = treelog.Step(r.Records()-len(r.records)/treelog.Width, r.records, encoded)
		}
		t.contributions = append(t.contributions, paramserver.Contribution{
			Subtree: r.Subtree, Records: r.rows, Integers: r.payloads, Tables: []shard.RowGradients{rows},
		})
	}
	return t.contributions, nil
}

// encodeForest serializes the trees up to the best round.
func (t *treeTrainer) encodeForest(r *rowRange) ([]byte, error) {
	f := r.Result().Forest
	for i, name := range t.config.Data.Schema.TreeFeatures() {
		f.Features[i].Name = name
	}
	return f.MarshalBinary()
}

// runStep runs the training step that reads a version. The reports that it starts use taskCtx, because they may outlive
// the assignment.
func (t *treeTrainer) runStep(taskCtx context.Context, client *paramserver.Client, version uint64, isLead bool) error {
	start, first := time.Now(), t.ranges[0]
	before := first.scoredRounds()
	contributions, err := t.compute(version)
	if err != nil {
		return err
	}
	t.cfg.Faults.At(fault.Computed, version)
	computeEnd, rounds, isLast := time.Now(), first.scoredRounds(), t.hasEnded(first)
	isPeriodic := rounds > max(before, 0) && rounds%t.config.CheckpointEvery == 0
	freeze := isLead && (isLast || t.orders.preempted.Load() || t.isCheckpointDue(isPeriodic, computeEnd))
	if freeze {
		t.cfg.Faults.At(fault.CheckpointWished, version+1)
	}
	t.cfg.Faults.At(fault.Pushing, version)
	summary, err := client.Step(version, contributions, freeze, t.parameters, noRows...)
	if err != nil {
		return err
	}
	now := time.Now()
	t.meter.Step(version+1, len(t.assignedIndices(t.assignment)))
	t.cfg.metrics.observeStep(contributions, computeEnd.Sub(start), now.Sub(computeEnd))
	t.cfg.Faults.At(fault.StepEnded, version+1)
	t.cfg.Faults.At(fault.Published, version+1)
	if summary.Frozen {
		t.requestedCheckpoint = version + 1
		t.timer.recordRequest(computeEnd)
		if !isLast {
			t.saveScores(taskCtx, version+1)
		}
	}
	if !isLead {
		return nil
	}
	t.collectLosses()
	if summary.Frozen && !isLast {
		if err := t.digestState(taskCtx, client, version+1); err != nil {
			return err
		}
	} else if t.series.isDue(now) {
		t.reports.Go(func() { _ = t.series.write(taskCtx) }) // A failed write is repeated with the next one.
	}
	return t.reportProgress(client, version+1, rounds-max(before, 0), isLast)
}

// digestState completes the checkpoint of a version before the last in the background. That version has no model yet, so
// its digest is that of the records.
func (t *treeTrainer) digestState(taskCtx context.Context, client *paramserver.Client, version uint64) error {
	defer t.timeCheckpoint()()
	tables, err := client.Digests(version)
	if errors.Is(err, paramserver.ErrGone) {
		t.abandonedCheckpoint.Store(version) // Another worker has taken over replica 0 and moved on.
		return nil
	} else if err != nil {
		return err
	}
	a, digest := t.assignment, model.TreesDigest(tables[0].Append(nil))
	t.reports.Go(func() { _ = t.reportDigest(taskCtx, a, version, digest, false) }) // An error means that the task is ending.
	return nil
}

// finish completes the last checkpoint and returns the outputs.
func (t *treeTrainer) finish(ctx context.Context, client *paramserver.Client) (map[string]any, error) {
	t.cfg.Faults.At(fault.LastVersion, t.last)
	r := t.ranges[0]
	encoded, err := t.encodeForest(r)
	if err != nil {
		return nil, Permanent(err)
	}
	digest := model.TreesDigest(encoded)
	t.collectLosses()
	if t.orders.committed() < t.last {
		if err := t.reportDigest(ctx, t.assignment, t.last, digest, false); err != nil {
			return nil, err
		}
	}
	t.end = t.last
	if err := t.reportCount(client); err != nil {
		return nil, err
	}
	committed, err := t.orders.awaitCheckpoint(ctx, t.last)
	if err != nil {
		return nil, err
	}
	if committed.GetModelDigest() != digest {
		return nil, Permanent(fmt.Errorf("model digest mismatch at step %d: the trees have %s, but %s is recorded in checkpoint %s",
			t.last, digest, committed.GetModelDigest(), committed.GetManifest()))
	}
	if err := t.storeMetrics(ctx); err != nil {
		return nil, err
	}
	t.deleteScores(ctx)
	best := r.History()[r.Best()]
	outputs := map[string]any{
		"model":  t.output(model.Trained{Checkpoint: committed.GetManifest(), Version: t.last, Digest: digest}, max(r.Best(), 1)),
		"digest": digest, "loss": best.Training, "versions": t.last, "rounds": r.scoredRounds(), "skipped": 0, "lost": 0, "rows": 0,
	}
	if name, score := t.scoreOf(best); name != "" {
		outputs["score"], outputs["best"] = score, r.Best()
	}
	t.noteEnd(r)
	t.cfg.Faults.At(fault.OutputsMade, t.last)
	return outputs, nil
}

// noteEnd warns if the validation loss suggests other settings.
func (t *treeTrainer) noteEnd(r *rowRange) {
	switch rounds := t.data.config.Rounds; {
	case t.data.validation == nil:
	case r.Best() == 0:
		t.step.Notes.Notef("no tree improved the validation loss, so the model predicts a constant; check that the columns are related to the label")
	case r.Best() == rounds:
		t.step.Notes.Notef("the validation loss was still improving after the last of %d rounds; raise rounds or learning_rate under model.trees", rounds)
	}
}
