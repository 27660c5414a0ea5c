package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
)

// Permutation importance may take importanceFactor times as many predictions as the evaluation itself, or else
// importanceWork. importanceWork is in the units of scoring.Info.Cost, and amounts to a fraction of a second. The budget
// is not measured in time, because the report must be reproducible.
const (
	importanceFactor = 2
	importanceWork   = 1 << 30
	// costPerInput accounts for converting an input value.
	costPerInput = 200
)

// explain adds the parts of a report that need the raw records: the places and values of the worst errors, and the
// importance of the columns. importance is the step's setting. Since the metrics are valid without these parts, a problem
// that a retry would repeat is only a warning.
func (s *Scorer) explain(ctx context.Context, step Step, importance *bool, data dataloader.Dataset, report *evaluation.Report) error {
	info := s.Predictor.Info()
	isRequired := importance != nil && *importance
	columns := distinct(info.Columns())
	if info.TakesFiles {
		for i := range report.Worst {
			path, _ := data.FileOf(report.Worst[i].Record)
			report.Worst[i].Place = evaluation.Truncate(path)
		}
		if isRequired {
			return Permanent(errors.New("importance: the model reads files, so it has no columns to shuffle; remove the setting"))
		}
		return nil
	}
	budget := max(importanceFactor*int64(s.numRecords()), importanceWork/(info.Cost+costPerInput*int64(len(info.Inputs))))
	plan, fits := evaluation.PlanPermutation(reportSeed, len(s.collected.All()), len(columns), int(budget))
	var sample []evaluation.Record
	switch {
	case isRequired, importance == nil && fits && len(columns) > 1:
		sample = plan.Sample(s.collected)
	case importance == nil && !fits && len(columns) > 1:
		report.Warnings = append(report.Warnings, "permutation importance is omitted, because it would take much longer than the evaluation; "+
			"to compute it anyway, set 'importance: true'")
	}
	inputs, values, err := s.readExamples(ctx, data, sample, report.Worst)
	if err == nil && sample != nil {
		report.Importance, err = s.measureImportance(ctx, plan, columns, data.Schema, sample, inputs)
	}
	for i, fields := range values {
		if fields != nil {
			report.Worst[i].SetValues(columns, fields, report.Importance)
		}
	}
	if IsPermanent(err) && !isRequired {
		step.Logger.Warn("report is incomplete", "error", err)
		report.Warnings = append(report.Warnings, fmt.Sprintf("the report lacks permutation importance or the values of errors: %.500v", err))
		return nil
	}
	return err
}

// distinct returns names without repetitions, in the order of their first occurrences.
func distinct(names []string) []string {
	seen := make(map[string]bool, len(names))
	return slices.DeleteFunc(names, func(name string) (isRepeated bool) {
		isRepeated, seen[name] = seen[name], true
		return isRepeated
	})
}

// measureImportance measures the importance of each column by shuffling it. inputs holds the raw values of the sample.
func (s *Scorer) measureImportance(
	ctx context.Context, plan evaluation.Permutation, columns []string, schema model.Schema, sample []evaluation.Record, inputs scoring.Batch,
) (*evaluation.Importance, error) {
	info, parallel := s.Predictor.Info(), parallelLists(schema)
	width, size := info.Width(), batchSize(info)
	type variant struct {
		evaluation.Shuffle
		records *evaluation.Records
	}
	produce := func(_ context.Context, send func(variant) error) error {
		for _, shuffle := range plan.Shuffles(len(columns)) {
			if err := send(variant{shuffle, s.collected.Empty()}); err != nil {
				return err
			}
		}
		return nil
	}
	predict := func(ctx context.Context, v variant) error {
		shuffled := scoring.Batch{Rows: inputs.Rows, Columns: slices.Clone(inputs.Columns)}
		for i, input := range info.Inputs {
			if v.Column >= 0 && (input.Name == columns[v.Column] || slices.Contains(parallel[columns[v.Column]], input.Name)) {
				shuffled.Columns[i] = inputs.Columns[i].Select(v.Order)
			}
		}
		v.records.Grow(len(sample))
		for first := 0; first < len(sample); first += size {
			p, err := cmp.Or(s.swapped, s.Predictor).Predict(ctx, shuffled.Slice(first, min(first+size, len(sample))))
			if err != nil {
				return err
			}
			if slices.ContainsFunc(p.Values, func(x float64) bool { return math.IsNaN(x) || math.IsInf(x, 0) }) {
				return Permanent(errors.New("a prediction for shuffled values is NaN or infinite"))
			}
			for row := range len(p.Values) / width {
				v.records.Add(sample[first+row], p.Values[row*width:][:width])
			}
		}
		return nil
	}
	var losses evaluation.Losses
	newWorker := func() func(context.Context, variant) error { return predict }
	err := inOrder(ctx, max(s.threads, 1), produce, newWorker, func(v variant) error { return losses.Add(v.records) })
	if _, isRejected := errors.AsType[*model.RecordError](err); isRejected || errors.Is(err, evaluation.ErrUndefined) {
		err = Permanent(err)
	}
	if err != nil {
		return nil, fmt.Errorf("importance: %w", ProgramError(err))
	}
	return plan.Importance(columns, losses), nil
}

// parallelLists returns, for each column of a weighted list, all columns that must have the same number of values.
// Shuffling one of these columns without the others would make records invalid.
func parallelLists(schema model.Schema) map[string][]string {
	parallel := make(map[string][]string)
	categories, _ := model.ParseCategories(schema.Categories) // Reading the data has validated them.
	for _, c := range categories {
		if !c.IsWeighted() {
			continue
		}
		values := c.Terms[slices.IndexFunc(c.Terms, model.Term.IsList)].Column
		weights := c.Terms[len(c.Terms)-1].Column
		joined := distinct(slices.Concat(parallel[values], parallel[weights], []string{values, weights}))
		for _, column := range joined {
			parallel[column] = joined
		}
	}
	return parallel
}
