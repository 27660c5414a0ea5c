package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// A job with validation data scores versions at a fixed interval, and outputs the best one. The choice depends only on
// the scores, regardless of failures (T2, T3):
//   - The lead worker scores a version before it contributes to the next. Until then no partition can advance, so a
//     replacement worker finds the same version.
//   - It continues only once the scores are stored and the version is in a committed checkpoint, so both exist for
//     every earlier scored version.
//   - It stops the job early by not continuing. The other workers wait for it until the coordinator stops them.

// validator scores versions on the validation set.
type validator struct {
	bestTracker
	metric  string
	scorer  operator.Scorer
	ranker  *retrieval.Ranker // for a model with a catalog
	release func()
	invalid error // names the first record whose prediction was not finite, or is nil
}

// checkBest returns an error if no version can be selected, because none has a finite score.
func (v *validator) checkBest() error {
	if !math.IsNaN(v.score) && !math.IsInf(v.score, 0) {
		return nil
	}
	cause := cmp.Or(v.invalid, errors.New("check the validation set for extreme values, or lower the learning rate"))
	return Permanent(fmt.Errorf("validation: %s is not finite at any step: %w", v.metric, cause))
}

// scorePrefix prefixes the names of validation scores in the metric series.
const scorePrefix = "validation_"

// validatedJob scores some versions on a validation set, may stop early, and outputs the best one.
type validatedJob struct {
	job
	gradientLoop
	stopped bool // the job stopped early, at a scored version
}

// openMetrics also restores the scores of earlier versions.
func (j *validatedJob) openMetrics(ctx context.Context, version uint64) (*series.Series, error) {
	stored, err := j.job.openMetrics(ctx, version)
	if err == nil {
		err = j.openValidator(ctx)
	}
	if err != nil {
		return nil, err
	}
	j.validator.resume(&j.objective, version, j.config.Patience, stored)
	return stored, nil
}

func (j *validatedJob) beforeStep(ctx context.Context, version uint64) (more bool, err error) {
	if more, err = j.job.beforeStep(ctx, version); err != nil || !j.isScored(version) {
		return more, err
	}
	switch {
	case j.isSharded():
		j.stopped, err = j.scoreSharded(ctx, version)
	case j.isLead:
		j.stopped, err = j.scoreVersion(ctx, version)
	}
	if j.stopped {
		j.last = version
	}
	return !j.stopped, err
}

// scoreSharded is scoreVersion for every worker of a sharded job. The lead worker holds back only the partitions of its
// own shards, so the other shards of replica 0 wait for its decision (G15).
func (j *validatedJob) scoreSharded(ctx context.Context, version uint64) (stop bool, err error) {
	if err := j.set.announce(version); err != nil {
		return false, err
	}
	if j.isLead {
		if stop, err = j.scoreVersion(ctx, version); err != nil {
			return false, err
		}
	}
	defer j.meter.End(j.meter.Begin(timing.WaitWorkers))
	return j.set.agree(version, roundStop, stop)
}

func (j *validatedJob) compute(ctx context.Context, step *trainingStep) error {
	step.forbidsSpeculation = j.isScored(step.version)
	return j.job.compute(ctx, step)
}

func (j *validatedJob) wantsCheckpoint(version uint64) (bool, error) {
	if j.isScored(version) {
		return true, nil // This version may turn out to be the best.
	}
	return j.job.wantsCheckpoint(version)
}

func (j *validatedJob) published(step *trainingStep) error {
	step.completesCheckpoint = step.completesCheckpoint && !j.isScored(step.version+1) // Its digest is reported with its score.
	return j.job.published(step)
}

func (j *validatedJob) finish(ctx context.Context) (map[string]any, error) {
	if !j.stopped && j.isScored(j.last) {
		if _, err := j.scoreVersion(ctx, j.last); err != nil {
			return nil, err
		}
	}
	if err := j.validator.checkBest(); err != nil {
		return nil, err
	}
	best, rows, err := j.bestModel(ctx) // It may start a replay, so it precedes the final reports.
	if err != nil {
		return nil, err
	}
	if err := j.verifyOutput(ctx, best.Checkpoint, best.Version); err != nil {
		return nil, err
	}
	outputs, err := j.job.finish(ctx)
	if err != nil {
		return nil, err
	}
	if err := j.recordOutputs(ctx, &best); err != nil {
		return nil, err
	}
	outputs["model"], outputs["digest"], outputs["rows"] = best, best.Digest, rows
	outputs["score"], outputs["best"] = j.validator.score, j.stepOf(j.validator.best)
	return outputs, nil
}

// isScored reports whether a version is scored on the validation set.
func (j *validatedJob) isScored(version uint64) bool {
	endedParent := j.config.Fork != nil && slices.Contains(j.config.Fork.Scored, version)
	return version > 0 && (version%j.scoreEvery == 0 || version == j.versions() || endedParent)
}

// openValidator loads the validation set, unless it is loaded.
func (j *validatedJob) openValidator(ctx context.Context) error {
	if j.validator != nil {
		return nil
	}
	data := j.config.Validation.WithSchema(j.config.Data.Schema) // The records must be encoded as in training.
	table, release, err := operator.OpenTable(ctx, j.step, data)
	if err != nil {
		return fmt.Errorf("validation: %w", err)
	}
	metric := cmp.Or(j.config.Score, j.model.MainMetric())
	if j.sampler != nil {
		metric = cmp.Or(j.config.Score, retrieval.DefaultMetrics[0].String())
	}
	v := &validator{
		metric: j.model.MetricName(metric), bestTracker: bestTracker{higherIsBetter: !model.LowerIsBetter(metric)},
		release: release, scorer: operator.Scorer{Model: j.model, Table: table},
	}
	if len(j.model.Tables()) > 0 {
		selection, size := j.model.Select(len(table.Keys()), v.scorer.Batches())
		v.scorer.Rows, v.scorer.Selection, v.scorer.Unknown = make([]float32, size), selection, make([]bool, len(table.Keys()))
	}
	j.validator = v
	return nil
}

// resume replays the stored scores of the versions before the given one.
func (v *validator) resume(o *objective, version uint64, patience int, series *series.Series) {
	v.bestTracker = bestTracker{higherIsBetter: v.higherIsBetter, patience: patience}
	for step, score := range series.Values(scorePrefix + v.metric) {
		if o.versionOf(step) < version {
			v.observe(o.versionOf(step), score)
		}
	}
}

// pullKeys is the maximum number of embedding rows per pull.
const pullKeys = 1 << 18

// pullValidationRows reads the embedding rows of the validation set.
func (j *validatedJob) pullValidationRows(version uint64) error {
	s := &j.validator.scorer
	if s.Rows == nil {
		return nil
	}
	clear(s.Unknown)
	return s.Selection.Read(s.Rows, s.Table.Keys(), j.storedRows(version), func(key int) { s.Unknown[key] = true })
}

// storedRows returns a function that pulls rows as the exported model would have them: a key without a row reads as zeros.
func (j *validatedJob) storedRows(version uint64) sparse.ReadFunc {
	return func(table int, dst []float32, keys []uint64, unknown func(int)) error {
		d := j.model.Tables()[table].Dimension
		pulled := slices.Repeat([]paramserver.Rows{{OnlyStored: true}}, len(j.model.Tables()))
		for first := 0; first < len(keys); first += pullKeys {
			end := min(first+pullKeys, len(keys))
			pulled[table].Keys, pulled[table].Values = keys[first:end], dst[first*d:end*d]
			if _, err := j.client.Pull(version, j.parameters, pulled...); err != nil {
				return err
			}
		}
		absent := make([]float32, d)
		for i := range keys {
			if row := dst[i*d : (i+1)*d]; slices.Equal(row, absent) {
				clear(row)
				unknown(i)
			}
		}
		return nil
	}
}

// validate returns the metrics of the version in j.parameters, once the validator has pulled its rows.
func (j *validatedJob) validate(ctx context.Context, version uint64) (map[string]float64, error) {
	if j.sampler != nil {
		return j.rankValidation(ctx, version)
	}
	v, data := j.validator, j.config.Validation.WithSchema(j.config.Data.Schema)
	v.scorer.Params = j.parameters
	switch {
	case j.isSharded():
		copied, err := j.copyVersion(version)
		if err != nil {
			return nil, err
		}
		defer copied.close()
		v.scorer.Network = shardedNetwork{j.trainer, copied}
	case j.pool != nil:
		v.scorer.Network = j.pool.network(j.parameters)
	}
	evaluation := j.model.NewEvaluation()
	if err := v.scorer.Evaluate(ctx, evaluation); err != nil {
		return nil, operator.LocateRecord(ctx, j.step.Files.Of(data), data, nil, err)
	}
	metrics := evaluation.Metrics()
	record, isInvalid := evaluation.Invalid()
	if !isInvalid {
		return metrics, nil
	}
	if v.invalid == nil {
		v.invalid = operator.InvalidPrediction(ctx, j.step.Files.Of(data), data, record)
		j.step.Notes.Notef("validation: step %d has no valid score: %v", j.stepOf(version), v.invalid)
	}
	if j.config.Data.Schema.Edition.Has(edition.FiniteValidation) {
		// Accuracy and AUC are finite even so. The stored scores change too, because a replacement worker ranks by them.
		for name := range metrics {
			metrics[name] = math.NaN()
		}
	}
	return metrics, nil
}

// scoreVersion scores the version in j.parameters and waits for its checkpoint. It reports whether the job stops early.
func (j *validatedJob) scoreVersion(ctx context.Context, version uint64) (stop bool, err error) {
	defer j.meter.End(j.meter.Begin(timing.Validate))
	v, start := j.validator, time.Now()
	if err := j.pullValidationRows(version); err != nil {
		return false, err
	}
	metrics, err := j.validate(ctx, version)
	if err != nil {
		return false, err
	}
	score, ok := metrics[v.metric]
	if j.countsTokens && len(metrics) == 0 {
		return false, Permanent(fmt.Errorf("validation: %w", operator.ErrNoTokens))
	}
	if !ok {
		return false, Permanent(fmt.Errorf("%s is undefined on the validation set (available: %s); check that the set contains all classes",
			v.metric, strings.Join(slices.Sorted(maps.Keys(metrics)), ", ")))
	}
	j.cfg.Faults.At(fault.VersionScored, version)
	isBest := v.observe(version, score)
	j.progress.recordScore(v.metric, score, v.score, time.Since(start))
	values := make(map[string]float64)
	for name, value := range metrics {
		values[scorePrefix+name] = value
	}
	if err := j.series.addScores(&j.objective, j.client, version, values); err != nil {
		return false, err
	}
	if err := j.series.writeWithRetry(ctx); err != nil {
		return false, err
	}
	if j.orders.committed() < version {
		tables, err := j.client.Digests(version)
		if err != nil {
			return false, err
		}
		digest, err := j.digest(version, tables)
		if err != nil {
			return false, err
		}
		if err := j.reportDigest(ctx, j.assignment, version, digest, isBest); err != nil {
			return false, err
		}
		if _, err := j.orders.awaitCheckpoint(ctx, version); err != nil {
			return false, err
		}
	}
	return v.shouldStop(), nil
}

// bestModel returns the best scored version and its number of embedding rows.
func (j *validatedJob) bestModel(ctx context.Context) (trained model.Trained, rows int, err error) {
	manifest, err := j.bestCheckpoint(ctx)
	inherited := j.step.Spec.GetInheritedStep()
	if errors.Is(err, blob.ErrNotFound) && inherited > 0 && j.validator.best <= inherited {
		return trained, 0, j.requestReplay(ctx)
	}
	if err != nil {
		return trained, 0, operator.CheckpointError(fmt.Errorf("best checkpoint: %w", err))
	}
	trained = model.Trained{Checkpoint: manifest.Key(), Version: manifest.Version, Digest: manifest.ModelDigest, History: j.history(manifest.Version)}
	if j.isSharded() {
		trained.Parallel = j.config.ModelParallel
	}
	epochs := j.plan.Epoch(max(j.stepOf(manifest.Version), 1)-1) + 1
	numRows := 0
	for table := range j.model.Tables() {
		numRows += int(reader.NumRows(manifest, table))
	}
	return j.output(trained, epochs), numRows, nil
}

// bestCheckpoint returns the manifest of the best scored version. In a fork, the manifest may belong to the parent. It is
// then either the parent's best checkpoint, or the checkpoint from which the fork started if the fork also ends at that
// version.
func (j *validatedJob) bestCheckpoint(ctx context.Context) (*checkpoint.Manifest, error) {
	best := j.validator.best
	manifest, err := checkpoint.Find(ctx, j.cfg.Store, j.assignment.GetTraining(), best)
	if !errors.Is(err, blob.ErrNotFound) {
		return manifest, err
	}
	if inherited := j.step.Spec.GetInheritedBest(); inherited != nil && inherited.GetVersion() == best {
		return checkpoint.Read(ctx, j.cfg.Store, inherited.GetManifest())
	}
	if restored := j.assignment.GetRestore(); restored != nil && restored.GetVersion() == best && best == j.last {
		return checkpoint.Read(ctx, j.cfg.Store, restored.GetManifest())
	}
	return nil, err
}

// requestReplay asks the leader to return a fork to step 0, and waits until the assignment of the new lineage cancels ctx.
func (j *validatedJob) requestReplay(ctx context.Context) error {
	request := &weirv1.CheckpointDamage{
		Training: j.assignment.GetTraining(), ReplayLineage: new(j.assignment.GetLineage()),
		Reason: fmt.Sprintf("replays from step 0, because step %d has the best validation score and its checkpoint was not kept", j.validator.best),
	}
	cause := j.meter.BeginWait(weirv1.ProcessWait_CAUSE_LEADER)
	err := j.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_Damage{Damage: request}})
	j.meter.EndWait(cause)
	if err != nil {
		return err
	}
	return j.idle(ctx, weirv1.ProcessWait_CAUSE_ASSIGNMENT)
}
