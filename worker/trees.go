package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/job/trainspec"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/training/treelog"
)

// treeTrainer is the state of a job that trains gradient-boosted trees (rules GB1 to GB6 in training/DESIGN.md).
// It outlives a loop; see treeJob.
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

// treeJob is the job of a treeTrainer in one loop.
type treeJob struct {
	*treeTrainer
	loop         *loop
	roundsBefore int // rounds that had been scored when the current step began
}

// join also rebuilds the state of the assigned rows.
func (j *treeJob) join(ctx context.Context) (uint64, error) {
	version, _, err := j.loop.client.Join(j.parameters, func(version uint64) []paramserver.Rows {
		j.cfg.Faults.At(fault.VersionFound, version)
		return noRows
	}, 0)
	if err != nil {
		return 0, err
	}
	j.cfg.Faults.At(fault.VersionRead, version)
	return version, j.restoreRanges(ctx, j.loop.client, version, j.loop.assigned)
}

func (j *treeJob) awaitStep(_ context.Context, version uint64) (bool, error) {
	if j.isLast(version) {
		j.last = version
		return false, nil
	}
	return true, nil
}

func (j *treeJob) beforeStep(context.Context, uint64) (bool, error) { return true, nil }

func (j *treeJob) yield(ctx context.Context, version uint64) error {
	return j.loop.yieldAt(ctx, version, j.loop.hasRequested(version))
}

func (j *treeJob) compute(_ context.Context, step *trainingStep) (err error) {
	j.roundsBefore = max(j.ranges[0].scoredRounds(), 0)
	if step.contributions, err = j.contribute(step.version); err == nil {
		j.cfg.Faults.At(fault.Computed, step.version)
	}
	return err
}

// wantsCheckpoint counts checkpoint_every in rounds. Each round takes several steps.
func (j *treeJob) wantsCheckpoint(uint64) (bool, error) {
	rounds := j.ranges[0].scoredRounds()
	isPeriodic := rounds > j.roundsBefore && rounds%j.config.CheckpointEvery == 0
	return j.loop.isLead && (j.hasEnded(j.ranges[0]) || j.orders.preempted.Load() || j.isCheckpointDue(isPeriodic)), nil
}

func (j *treeJob) rows(uint64) []paramserver.Rows { return noRows }

func (j *treeJob) published(step *trainingStep) error {
	l, next, isLast := j.loop, step.version+1, j.hasEnded(j.ranges[0])
	if step.summary.Frozen {
		j.recordRequest(step)
	}
	saves := step.summary.Frozen && !isLast // finish completes the last checkpoint.
	if saves {
		j.saveScores(l.taskCtx, next)
	}
	if !l.isLead {
		return nil
	}
	j.collectLosses()
	if saves {
		if err := j.digestState(l.taskCtx, l.client, next); err != nil {
			return err
		}
	} else if j.series.isDue(time.Now()) {
		l.writeMetrics()
	}
	return j.reportProgress(l.client, next, j.ranges[0].scoredRounds()-j.roundsBefore, isLast)
}

func (j *treeJob) assist(context.Context) error { return nil }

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
		t.cfg.Logger.Debug("scores restored", "replicas", len(missing), "rounds", rounds, "recomputed", recomputed, "took", time.Since(start))
		t.savedRounds = min(t.savedRounds, rounds-recomputed)
	}
	t.ranges = append(t.ranges, ranges...)
	slices.SortFunc(t.ranges, func(a, b *rowRange) int { return a.Lo - b.Lo })
	return nil
}

// scoredRounds returns the number of rounds whose losses are known, or -1 if even the losses of the base scores are not
// known yet.
func (r *rowRange) scoredRounds() int { return len(r.History()) - 1 }

// hasEnded reports whether a range has applied the candidates that end the job. All workers reach the same decision in
// the same step (GB4).
func (t *treeTrainer) hasEnded(r *rowRange) bool { return r.Done() || r.scoredRounds() >= t.lastRound }

// isLast reports whether a version is the last: the step that produced it ended the job, and so stored the model.
func (t *treeTrainer) isLast(version uint64) bool {
	r := t.ranges[0]
	return r.applied+1 == version && t.hasEnded(r)
}

// contribute applies the candidates of a version, and returns the contributions to the next.
func (t *treeTrainer) contribute(version uint64) ([]paramserver.Contribution, error) {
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

// digestState completes, in the background, the checkpoint of a version other than the last. Such a version has no model
// yet, so the digest of its records is used instead.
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
	t.inBackground(func() { _ = t.reportDigest(taskCtx, a, version, digest, false) }) // An error means that the task is ending.
	return nil
}

// finish completes the last checkpoint and returns the outputs.
func (j *treeJob) finish(ctx context.Context) (map[string]any, error) {
	j.cfg.Faults.At(fault.LastVersion, j.last)
	r := j.ranges[0]
	encoded, err := j.encodeForest(r)
	if err != nil {
		return nil, Permanent(err)
	}
	digest := model.TreesDigest(encoded)
	j.collectLosses()
	if j.orders.committed() < j.last {
		if err := j.reportDigest(ctx, j.assignment, j.last, digest, false); err != nil {
			return nil, err
		}
	}
	j.end = j.last
	if err := j.reportCount(j.loop.client); err != nil {
		return nil, err
	}
	committed, err := j.orders.awaitCheckpoint(ctx, j.last)
	if err != nil {
		return nil, err
	}
	if committed.GetModelDigest() != digest {
		return nil, Permanent(fmt.Errorf("model digest mismatch at step %d: the trees have %s, but %s is recorded in checkpoint %s",
			j.last, digest, committed.GetModelDigest(), committed.GetManifest()))
	}
	if err := j.verifyOutput(ctx, committed.GetManifest(), j.last); err != nil {
		return nil, err
	}
	if err := j.storeMetrics(ctx); err != nil {
		return nil, err
	}
	j.deleteScores(ctx)
	best := r.History()[r.Best()]
	outputs := map[string]any{
		"model":  j.output(model.Trained{Checkpoint: committed.GetManifest(), Version: j.last, Digest: digest}, max(r.Best(), 1)),
		"digest": digest, "loss": best.Training, "versions": j.last, "rounds": r.scoredRounds(), "skipped": 0, "lost": 0, "rows": 0,
	}
	if name, score := j.scoreOf(best); name != "" {
		outputs["score"], outputs["best"] = score, r.Best()
	}
	j.noteEnd(r)
	j.cfg.Faults.At(fault.OutputsMade, j.last)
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
