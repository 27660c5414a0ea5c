package worker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/runtime/checkpoint/reader"
	"github.com/weir-ml/weir/internal/runtime/retrieval"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/model"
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
	initial []float32         // initial embedding rows of the validation set's keys
	ranker  *retrieval.Ranker // for a model with a catalog
	release func()
	warned  bool // about a prediction that is not finite
}

// scorePrefix prefixes the names of validation scores in the metric series.
const scorePrefix = "validation_"

// isScored reports whether a version is scored on the validation set.
func (t *trainer) isScored(version uint64) bool {
	return t.scoreEvery > 0 && version > 0 && (version%t.scoreEvery == 0 || version == t.versions())
}

// openValidator loads the validation set, if there is one and it is not loaded yet.
func (t *trainer) openValidator(ctx context.Context) error {
	if t.validator != nil || t.scoreEvery == 0 {
		return nil
	}
	data := t.config.Validation.WithSchema(t.config.Data.Schema) // The records must be encoded as in training.
	table, release, err := operator.OpenTable(ctx, t.step, data)
	if err != nil {
		return fmt.Errorf("validation: %w", err)
	}
	metric := cmp.Or(t.config.Score, t.model.MainMetric())
	if t.sampler != nil {
		metric = cmp.Or(t.config.Score, retrieval.DefaultMetrics[0].String())
	}
	v := &validator{
		metric: t.model.MetricName(metric), bestTracker: bestTracker{higherIsBetter: !model.LowerIsBetter(metric)},
		release: release, scorer: operator.Scorer{Model: t.model, Table: table},
	}
	if tables := t.model.Tables(); len(tables) > 0 {
		d := tables[0].Dimension
		v.scorer.Rows, v.initial = make([]float32, len(table.Keys())*d), make([]float32, len(table.Keys())*d)
		v.scorer.Unknown = make([]bool, len(table.Keys()))
		for i, key := range table.Keys() {
			t.model.InitializeRow(v.initial[i*d:(i+1)*d], key, t.plan.Seed)
		}
	}
	t.validator = v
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

// pull reads the embedding rows of the validation set. Rows that still have their initial value are zeroed, as Evaluate
// does for unknown keys.
func (v *validator) pull(client *paramserver.Client, version uint64, parameters []float32) error {
	if v.scorer.Rows == nil {
		return nil
	}
	keys, d := v.scorer.Table.Keys(), len(v.scorer.Rows)/max(len(v.scorer.Table.Keys()), 1)
	for first := 0; first < len(keys); first += pullKeys {
		end := min(first+pullKeys, len(keys))
		if _, err := client.Pull(version, parameters, paramserver.Rows{Keys: keys[first:end], Values: v.scorer.Rows[first*d : end*d]}); err != nil {
			return err
		}
	}
	for i := range keys {
		row := v.scorer.Rows[i*d : (i+1)*d]
		if v.scorer.Unknown[i] = slices.Equal(row, v.initial[i*d:(i+1)*d]); v.scorer.Unknown[i] {
			clear(row)
		}
	}
	return nil
}

// validate returns the metrics of the version in t.parameters, once the validator has pulled its rows.
func (t *trainer) validate(ctx context.Context, client *paramserver.Client, version uint64) (map[string]float64, error) {
	if t.sampler != nil {
		return t.rankValidation(ctx, client, version)
	}
	v, data := t.validator, t.config.Validation.WithSchema(t.config.Data.Schema)
	if v.scorer.Params = t.parameters; t.pool != nil {
		v.scorer.Network = t.pool.network(t.parameters)
	}
	evaluation := t.model.NewEvaluation()
	if err := v.scorer.Evaluate(ctx, evaluation); err != nil {
		return nil, operator.LocateRecord(ctx, t.step.Files.Of(data), data, nil, err)
	}
	if record, found := evaluation.Invalid(); found && !v.warned {
		v.warned = true
		t.step.Notes.Notef("validation scores are unreliable: %v", operator.InvalidPrediction(ctx, t.step.Files.Of(data), data, record))
	}
	return evaluation.Metrics(), nil
}

// scoreVersion scores the version in t.parameters and waits for its checkpoint. It reports whether the job stops early.
func (t *trainer) scoreVersion(ctx context.Context, client *paramserver.Client, version uint64) (stop bool, err error) {
	defer t.meter.End(t.meter.Begin(timing.Validate))
	v, start := t.validator, time.Now()
	if err := v.pull(client, version, t.parameters); err != nil {
		return false, err
	}
	metrics, err := t.validate(ctx, client, version)
	if err != nil {
		return false, err
	}
	score, ok := metrics[v.metric]
	if !ok {
		return false, Permanent(fmt.Errorf("%s is undefined on the validation set (available: %s); check that the set contains all classes",
			v.metric, strings.Join(slices.Sorted(maps.Keys(metrics)), ", ")))
	}
	t.cfg.Faults.At(fault.VersionScored, version)
	isBest := v.observe(version, score)
	t.progress.recordScore(v.metric, score, v.score, time.Since(start))
	values := make(map[string]float64)
	for name, value := range metrics {
		values[scorePrefix+name] = value
	}
	if err := t.series.addScores(&t.objective, client, version, values); err != nil {
		return false, err
	}
	if err := t.series.writeWithRetry(ctx); err != nil {
		return false, err
	}
	if t.orders.committed() < version {
		tables, err := client.Digests(version)
		if err != nil {
			return false, err
		}
		if err := t.reportDigest(ctx, t.assignment, version, t.model.Digest(t.parameters, tables...), isBest); err != nil {
			return false, err
		}
		if _, err := t.orders.awaitCheckpoint(ctx, version); err != nil {
			return false, err
		}
	}
	return v.shouldStop(), nil
}

// bestModel returns the best scored version and its number of embedding rows.
func (t *trainer) bestModel(ctx context.Context) (trained model.Trained, rows int, err error) {
	manifest, err := checkpoint.Find(ctx, t.cfg.Store, t.assignment.GetTraining(), t.validator.best)
	if err != nil {
		return trained, 0, operator.CheckpointError(fmt.Errorf("best checkpoint: %w", err))
	}
	trained = model.Trained{Checkpoint: manifest.Key(), Version: manifest.Version, Digest: manifest.ModelDigest, History: t.history(manifest.Version)}
	epochs := t.plan.Epoch(max(t.stepOf(manifest.Version), 1)-1) + 1
	return t.output(trained, epochs), int(reader.NumRows(manifest)), nil
}
