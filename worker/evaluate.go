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
	// scoreBlock is the number of records that are scored at once. The loss is summed within blocks first, so this number is
	// part of the result.
	scoreBlock = 1024
	// scoreValues bounds what these records become in all layers: 64 MiB. Only convolutions make so much that it takes smaller blocks.
	scoreValues = 16 << 20
)

// Evaluate is the operator "evaluate": it scores a trained model on a data set. Its outputs are the metrics of
// model.Evaluation, and those of each slice if there are any.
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

// openScorer reads a model, and the records that it shall be scored on: data is what they are. The schema is that of the model, since the
// records must look as they did in training. The caller calls release when it is done.
func openScorer(ctx context.Context, step Step, trained model.Trained, from dataloader.Dataset) (s *scorer, data dataloader.Dataset, release func(), err error) {
	b, m, err := readTrained(ctx, step, trained)
	if err != nil {
		return nil, data, nil, err
	}
	end, err := answer(ctx, step, b)
	if err != nil {
		return nil, data, nil, err
	}
	data = from
	data.Schema = trained.Schema
	table, leave, err := openTable(ctx, step, data)
	if err != nil {
		end()
		return nil, data, nil, err
	}
	release = func() {
		leave()
		end()
	}
	if table.Records() == 0 {
		release()
		return nil, data, nil, Permanent(errors.New("the dataset has no records; a split with 'holdout: 0' has no test set, so increase 'holdout' or set 'test'"))
	}
	s = &scorer{model: m, params: b.Parameters, network: b.Network, table: table, open: step.files().Of(data)}
	if b.Rows != nil {
		s.rows = make([]float32, len(table.Keys())*m.Tables()[0].Dimension)
		s.unknown = make([]bool, len(table.Keys()))
		b.Rows.Read(s.rows, table.Keys(), func(place int) { s.unknown[place] = true })
	}
	return s, data, release, nil
}

// absentClasses returns the classes that no record has, unless there are so many that this is usual.
func absentClasses(table *dataloader.Table, classes []string) (absent []string) {
	const usual = 20 // classes from which on there is no auc
	if len(classes) > usual {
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

// scorer scores a model on records of a table.
type scorer struct {
	model  *model.Model
	params []float32
	// network computes a model that has no layers of ours.
	network model.Network
	table   *dataloader.Table
	open    dataloader.Opener // of the data set
	// rows are those of all values of categories that the records name, and unknown says which of these the model has never seen.
	rows    []float32
	unknown []bool
	batch   model.Batch // memory for records that do not follow each other
}

// score returns the metrics of so many records, and their number. block gives a part of them.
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

// evaluateAll adds all records of the table, which holds data, to an evaluation. It fails if a prediction is not finite.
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

// atRecord puts the file and number of a record before a problem, given the record's index in the dataset.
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

// evaluate adds so many records to an evaluation. block gives a part of them.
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

// readTrained returns a model with its parameters, the rows of its table if it has one, and what computes it if it has no layers of ours. They
// have the digest that training ended with.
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

// checkpointError marks damage as permanent: what is stored never changes, so a new try would find the same.
func checkpointError(err error) error {
	if errors.Is(err, checkpoint.ErrDamaged) || errors.Is(err, blob.ErrNotFound) {
		return Permanent(err)
	}
	return err
}
