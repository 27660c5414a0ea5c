package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/reader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

const (
	// scoreBlock is the number of records scored per batch. The loss is summed per block first, so changing it changes
	// results.
	scoreBlock = 1024
	// scoreValues limits the activations of a block to 64 MiB. Only convolutional models are large enough to need
	// smaller blocks.
	scoreValues = 16 << 20
)

// Evaluate implements the "evaluate" operator, which scores a trained model on a dataset. It outputs the metrics of
// model.Evaluation, overall and for each configured slice.
func Evaluate(ctx context.Context, step Step) (map[string]any, error) {
	var config workflow.EvaluateConfig
	if err := json.Unmarshal([]byte(step.Spec.GetConfig()), &config); err != nil {
		return nil, Permanent(fmt.Errorf("evaluate: settings: %w", err))
	}
	categories, err := config.Model.Schema.ParseCategories(config.Slices)
	if err != nil {
		return nil, Permanent(fmt.Errorf("evaluate: slices: %w", err))
	}
	s, data, release, err := openScorer(ctx, step, config.Model, config.Data)
	if err != nil {
		return nil, fmt.Errorf("evaluate: %w", err)
	}
	defer release()
	records := s.table.Records()
	evaluation := s.model.NewEvaluation()
	if err := s.evaluateAll(ctx, evaluation, data); err != nil {
		return nil, fmt.Errorf("evaluate: %w", err)
	}
	outputs := metricsOf(evaluation, records)
	for _, class := range absentClasses(s.table, data.Schema.Classes) {
		step.Notes.Notef("none of the %d records has the class %q, so its recall and the auc are undefined", records, class)
	}
	if d, found := evaluation.Dominant(); found {
		step.Notes.Notef("%v", atRecord(ctx, s.open, data, d.Record, fmt.Errorf(
			"this record alone causes %.0f%% of the loss on %d records, and without it %s would be %.4g instead of %.4g; "+
				"check its values and its label", 100*d.Share, records, d.Metric, d.Without, outputs[d.Metric])))
	}
	step.Logger.Info("model evaluated", "metrics", outputs)
	if len(categories) == 0 {
		return outputs, nil
	}
	if outputs["slices"], err = s.scoreSlices(ctx, data, categories); err != nil {
		return nil, dataError(fmt.Errorf("evaluate: slices: %w", err))
	}
	return outputs, nil
}

// openScorer loads a model and the records to score it on. It returns the dataset with the model's schema, because
// records must be encoded as in training. The caller must call release.
func openScorer(ctx context.Context, step Step, trained model.Trained, from dataloader.Dataset) (s *scorer, data dataloader.Dataset, release func(), err error) {
	b, m, err := readTrained(ctx, step, trained)
	if err != nil {
		return nil, data, nil, err
	}
	stop, err := startProgram(ctx, step, b)
	if err != nil {
		return nil, data, nil, err
	}
	data = from
	data.Schema = trained.Schema
	table, releaseTable, err := openTable(ctx, step, data)
	if err != nil {
		stop()
		return nil, data, nil, err
	}
	release = func() {
		releaseTable()
		stop()
	}
	if table.Records() == 0 {
		release()
		return nil, data, nil, Permanent(errors.New("the dataset has no records; a split with 'holdout: 0' has no test set, so increase 'holdout' or set 'test'"))
	}
	s = &scorer{model: m, params: b.Parameters, network: b.Network, table: table, open: step.files().Of(data)}
	if b.Rows != nil {
		s.rows = make([]float32, len(table.Keys())*m.Tables()[0].Dimension)
		s.unknown = make([]bool, len(table.Keys()))
		b.Rows.Read(s.rows, table.Keys(), func(index int) { s.unknown[index] = true })
	}
	return s, data, release, nil
}

// absentClasses returns the classes that no record has. It returns nil if there are so many classes that this is
// expected.
func absentClasses(table *dataloader.Table, classes []string) (absent []string) {
	const maxClasses = 20 // AUC is not computed for more classes than this.
	if len(classes) > maxClasses {
		return nil
	}
	seen := make([]bool, len(classes))
	for first := 0; first < table.Records() && slices.Contains(seen, false); first += scoreBlock {
		for _, label := range table.Block(first, min(first+scoreBlock, table.Records())).Labels {
			seen[label] = true
		}
	}
	for i, class := range classes {
		if !seen[i] {
			absent = append(absent, class)
		}
	}
	return absent
}

// Scorer evaluates a model on the records of a table.
type scorer struct {
	model  *model.Model
	params []float32
	// network computes a model that is not made of built-in layers.
	network model.Network
	table   *dataloader.Table
	open    dataloader.Opener // opens the files of the dataset
	// rows holds an embedding row for each key of the table. unknown marks the keys that the model never saw in
	// training.
	rows    []float32
	unknown []bool
	batch   model.Batch // buffer for non-contiguous records
}

// score returns the metrics and the count of the given number of records. block returns a range of them.
func (s *scorer) score(ctx context.Context, records int, block func(first, end int) model.Batch) (map[string]any, error) {
	evaluation := s.model.NewEvaluation()
	if err := s.evaluate(ctx, evaluation, records, block); err != nil {
		return nil, err
	}
	return metricsOf(evaluation, records), nil
}

func metricsOf(evaluation *model.Evaluation, records int) map[string]any {
	metrics := map[string]any{"records": records}
	for name, value := range evaluation.Metrics() {
		metrics[name] = value
	}
	return metrics
}

// evaluateAll adds all records of the table, which holds data, to an evaluation. It fails if a prediction is not
// finite.
func (s *scorer) evaluateAll(ctx context.Context, evaluation *model.Evaluation, data dataloader.Dataset) error {
	if err := s.evaluate(ctx, evaluation, s.table.Records(), s.table.Block); err != nil {
		return err
	}
	if record, found := evaluation.Invalid(); found {
		return Permanent(invalidPrediction(ctx, s.open, data, record))
	}
	return nil
}

// errNotFinite is the problem of a record for which the model returns NaN or infinity.
var errNotFinite = errors.New("the prediction is NaN or infinite; " +
	"check how the model handles the values of this record, such as an empty list or an extreme number")

// invalidPrediction returns errNotFinite with the file and number of a record, given its index in the dataset.
func invalidPrediction(ctx context.Context, open dataloader.Opener, data dataloader.Dataset, record int) error {
	return atRecord(ctx, open, data, record, errNotFinite)
}

// atRecord prefixes problem with the file and number of a record, given the record's index in the dataset.
func atRecord(ctx context.Context, open dataloader.Opener, data dataloader.Dataset, record int, problem error) error {
	left := record
	err := dataloader.ReadTexts(ctx, open, data, []string{data.Schema.Label}, func([]string) error {
		if left--; left < 0 {
			return problem
		}
		return nil
	})
	if errors.Is(err, problem) {
		return err
	}
	return fmt.Errorf("record %d of the dataset: %w", record+1, problem) // The table may come from the cache.
}

// evaluate adds the given number of records to an evaluation. block returns a range of them.
func (s *scorer) evaluate(ctx context.Context, evaluation *model.Evaluation, records int, block func(first, end int) model.Batch) error {
	evaluation.Unknown(s.unknown)
	evaluation.Use(s.network)
	size := max(1, min(scoreBlock, scoreValues/s.model.NumActivations()))
	for first := 0; first < records; first += size {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		b := block(first, min(first+size, records))
		b.Table = s.rows
		if err := evaluation.Add(s.params, b); err != nil {
			return err
		}
	}
	return nil
}

// readTrained loads a trained model with its parameters, embedding rows and ONNX graph, and verifies its digest.
func readTrained(ctx context.Context, step Step, t model.Trained) (*model.Bundle, *model.Model, error) {
	if t.Prefix != "" {
		return readExported(ctx, step, t)
	}
	m, err := model.New(t.Spec, t.Schema)
	if err != nil {
		return nil, nil, Permanent(err)
	}
	manifest, err := checkpoint.Read(ctx, step.Store, t.Checkpoint)
	if err != nil {
		return nil, nil, checkpointError(err)
	}
	bundle := &model.Bundle{Digest: t.Digest, Spec: t.Spec, Schema: t.Schema, Parallel: t.Parallel}
	if err := reader.Read(ctx, step.Store, manifest, bundle, m); err != nil {
		return nil, nil, checkpointError(err)
	}
	return bundle, m, checkpointError(reader.Network(ctx, step.Store, "", bundle, m))
}

// CheckpointError marks a damaged or missing checkpoint as permanent: checkpoints are immutable, so a retry would fail
// again.
func checkpointError(err error) error {
	if errors.Is(err, checkpoint.ErrDamaged) || errors.Is(err, blob.ErrNotFound) {
		return Permanent(err)
	}
	return err
}
