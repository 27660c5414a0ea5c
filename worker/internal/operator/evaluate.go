package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// Evaluate implements the "evaluate" operator, which scores a model on a dataset. It outputs the metrics of
// model.Evaluation, overall and for each configured slice, and an evaluation.Report.
var Evaluate = define("evaluate", withWorkers(runEvaluate))

func runEvaluate(ctx context.Context, step Step, config workflow.EvaluateConfig) (map[string]any, error) {
	categories, err := config.Model.Schema.ParseCategories(config.Slices)
	if err != nil {
		return nil, Permanent(fmt.Errorf("slices: %w", err))
	}
	if columns := model.ElapsedColumns(categories); columns != nil {
		return nil, Permanent(fmt.Errorf("slices: elapsed(%s) is a number; use a part of the time, such as year(%[1]s)", columns[0]))
	}
	if config.Data.Selection != nil && (config.Weight != "" || config.Group != "") {
		return nil, Permanent(errors.New("'weight' and 'group' apply only to a table, but the data is a set of a split; set them in the split step"))
	}
	schema := &config.Data.Schema
	schema.Weight = cmp.Or(config.Weight, schema.Weight)
	schema.Group = cmp.Or(config.Group, schema.Group)
	if config.Model.Spec.Catalog != nil {
		if err := step.workers.dismiss(ctx); err != nil {
			return nil, err
		}
		return evaluateCatalog(ctx, step, config)
	} else if config.Seen != nil {
		return nil, Permanent(errors.New("'seen' applies only to a model with a catalog; remove it"))
	}
	score := evaluateOwnLoss
	if !config.Model.Schema.Unlabeled {
		score = evaluatePredictions
		schema.Group = config.Model.Spec.GroupColumn(config.Model.Schema, schema.Group)
	}
	unseen, err := chooseUnseenRecords(ctx, step, config.Data, config.Model)
	if err != nil {
		return nil, err
	}
	config.Data = unseen.data
	return score(ctx, step, config, categories)
}

// evaluatePredictions is runEvaluate for a model that predicts a label.
func evaluatePredictions(ctx context.Context, step Step, config workflow.EvaluateConfig, categories []model.Category) (map[string]any, error) {
	s, data, release, err := openLabel(ctx, step, config.Model, config.Data, config.Label)
	if err != nil {
		return nil, err
	}
	defer release()
	records := s.numRecords() - s.unlabeled
	s.collect(data)
	if err := cmp.Or(s.request(config.Metrics), s.choosePositive(config.Positive)); err != nil {
		return nil, err
	}
	if err := s.findSlices(ctx, step, data, categories); err != nil {
		return nil, err
	}
	evaluation := s.Model.NewEvaluation()
	classRecords := make([]int, len(data.Schema.Classes))
	letterCase := s.newCaseReader(ctx, step, data)
	defer letterCase.stop()
	if err := s.evaluateAll(ctx, evaluation, data, func(b model.Batch) {
		for _, label := range b.Labels {
			classRecords[label]++
		}
		letterCase.readIfNeeded(evaluation.UnknownShare())
	}); err != nil {
		return nil, err
	}
	if s.collected != nil && len(s.collected.All()) == 0 {
		return nil, Permanent(errNoWeight)
	}
	outputs := metricsOf(evaluation, records)
	if s.categorical > 0 {
		outputs["unknown_share"] = float64(s.unknown) / float64(s.categorical)
	}
	unknownShare, _ := outputs["unknown_share"].(float64) // A model without categories has none.
	if err := letterCase.check(ctx, unknownShare); err != nil {
		return nil, err
	}
	s.correctCalibration(outputs, s.collected)
	if s.isPositiveAssumed {
		outputs[workflow.AssumedPositiveOutput] = s.collected.Classes[1]
	}
	if err := s.addRequested(step, outputs); err != nil {
		return nil, err
	}
	for _, class := range absentClasses(classRecords, data.Schema.Classes) {
		step.Notes.Notef("none of the %d records has the class %q, so its recall and the auc are undefined", records, class)
	}
	if metric := s.Model.RegressionLoss().Metric; metric != "" && outputs[metric] == nil {
		step.Notes.Notef("%s is undefined, because a label is negative or a prediction is 0; check the labels", metric)
	}
	if d, found := evaluation.Dominant(); found {
		step.Notes.Notef("%v", atRecord(ctx, s.open, data, d.Record, fmt.Errorf(
			"this record alone causes %.0f%% of the loss on %d records, and without it %s would be %.4g instead of %.4g; "+
				"check its values and its label", 100*d.Share, records, d.Metric, d.Without, outputs[d.Metric])))
	}
	if len(categories) > 0 {
		outputs["slices"] = s.scoreSlices()
	}
	if labels, err := s.scoreLabels(ctx, step, outputs); err != nil {
		return nil, err
	} else if labels != nil {
		outputs["labels"] = labels
	}
	if s.collected != nil {
		if err := s.addReport(ctx, step, config, data, outputs); err != nil {
			return nil, err
		}
	}
	return outputs, nil
}

// absentClasses returns the classes that no record has. It returns nil if there are so many classes that this is
// expected.
func absentClasses(classRecords []int, classes []string) (absent []string) {
	const maxClasses = 20 // AUC is not computed for more classes than this.
	if len(classes) > maxClasses {
		return nil
	}
	for i, records := range classRecords {
		if records == 0 {
			absent = append(absent, classes[i])
		}
	}
	return absent
}

// countClasses returns the number of records of each class.
func countClasses(table *dataloader.Table, numClasses int) []int {
	records := make([]int, numClasses)
	for first := 0; numClasses > 0 && first < table.Records(); first += scoreBlock {
		for _, label := range table.Block(first, min(first+scoreBlock, table.Records())).Labels {
			records[label]++
		}
	}
	return records
}
