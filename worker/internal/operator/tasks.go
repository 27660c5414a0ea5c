package operator

import (
	"context"
	"fmt"
	"maps"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
)

// openLabel is like openScorer, but selects one label of a model, which may have several. The empty name selects the first.
// The scorer and the dataset's schema then describe a model with only that label, and records that lack the label have the
// weight 0.
func openLabel(
	ctx context.Context, step Step, trained model.Trained, from dataloader.Dataset, name string,
) (s *Scorer, data dataloader.Dataset, release func(), err error) {
	if s, data, release, err = openScorer(ctx, step, trained, from); err != nil {
		return nil, data, nil, err
	}
	if s, data, err = s.forLabel(data, name); err != nil {
		release()
		return nil, data, nil, Permanent(fmt.Errorf("label: %w", err))
	}
	return s, data, release, nil
}

// forLabel returns a view of s for one label; see openLabel.
func (s *Scorer) forLabel(data dataloader.Dataset, name string) (*Scorer, dataloader.Dataset, error) {
	tasks := data.Schema.Tasks
	if tasks == nil {
		if name != "" && name != data.Schema.Label {
			return nil, data, fmt.Errorf("the model predicts only %q, not %q; remove the setting", data.Schema.Label, name)
		}
		return s, data, nil
	}
	i, err := tasks.Index(name)
	if err != nil {
		return nil, data, err
	}
	view := *s
	view.whole, view.wholeData, view.Model = s, data, s.Model.ForTask(i)
	table, labeled := s.Table.ForTask(tasks, i)
	view.Table, view.unlabeled = table, table.Records()-labeled
	if labeled == 0 {
		return nil, data, fmt.Errorf("none of the %d records has a value for %q; use other data, or set 'label' to another column",
			table.Records(), tasks[i].Name)
	}
	view.Predictor, err = scoring.ForTask(s.Predictor, i)
	data.Schema = data.Schema.ForTask(i)
	return &view, data, err
}

// scoreLabels returns the metrics of each label, or nil unless the model has several labels. own holds the metrics that s
// has already computed for its label.
func (s *Scorer) scoreLabels(ctx context.Context, step Step, own map[string]any) (all []map[string]any, err error) {
	if s.whole == nil {
		return nil, nil
	}
	for _, name := range s.wholeData.Schema.Tasks.Names() {
		metrics, records := maps.Clone(own), s.collected
		delete(metrics, "slices")
		if name != s.Predictor.Info().Label {
			view, data, err := s.whole.forLabel(s.wholeData, name)
			if err != nil {
				step.Notes.Notef("label %s is not evaluated, because no record has a value for it", name)
				continue
			}
			e := view.Model.NewEvaluation()
			records = view.collect(data)
			if err := view.evaluateAll(ctx, e, data, nil); err != nil {
				return nil, fmt.Errorf("label %s: %w", name, err)
			}
			metrics = metricsOf(e, view.Table.Records()-view.unlabeled)
		}
		if len(records.All()) > 0 {
			mergeMetrics(metrics, records.Metrics())
		}
		metrics["label"] = name
		all = append(all, metrics)
	}
	return all, nil
}

// labelRows returns the result of scoreLabels as rows of a report.
func labelRows(outputs map[string]any) (rows []evaluation.Slice) {
	labels, _ := outputs["labels"].([]map[string]any)
	for _, metrics := range labels {
		rows = append(rows, evaluation.Slice{
			Slice: "label", Value: evaluation.Truncate(metrics["label"].(string)), Records: metrics["records"].(int), Metrics: mergeMetrics(metrics, nil),
		})
	}
	return rows
}

// noteMissingLabels reports the labels that no training record has, or that are constant.
func noteMissingLabels(step Step, train dataloader.Dataset) {
	for _, t := range train.Schema.Tasks {
		if t.Records == 0 {
			step.Notes.Notef("none of the %d training records has a value for the label %s, so the model cannot learn it", train.Records, t.Name)
		} else if !t.Number && (t.Mean == 0 || t.Mean == 1) {
			step.Notes.Notef("the label %s is %g in all %d training records that have it; a missing value is not read as 0", t.Name, t.Mean, t.Records)
		}
	}
}
