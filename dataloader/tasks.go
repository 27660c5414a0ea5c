package dataloader

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/model"
)

// Several labels are decoded as optional numbers after the features, and stored as the targets of a Table.

// withTasks validates Labels and returns the description of a split that reads them as numbers.
func (d Description) withTasks() (Description, error) {
	if d.Labels == nil {
		return d, nil
	}
	if d.Classes != nil || d.Threshold != nil || d.Stratify {
		return d, errors.New("'classes', 'threshold' and 'stratify' apply to one label, but 'label' lists several; remove them")
	}
	if d.Predict == "number" {
		d.NumberLabels = d.Labels
	}
	if err := d.tasks().Validate(); err != nil {
		return d, fmt.Errorf("label: %w", err)
	}
	for _, name := range d.NumberLabels {
		if !slices.Contains(d.Labels, name) {
			return d, fmt.Errorf("predict: %q is not a label%s", name, tabular.Suggest(name, d.Labels))
		}
	}
	categories, _ := model.ParseCategories(d.Categories) // The split reports invalid ones.
	others := slices.Concat(d.Ignore, d.Text, model.Columns(categories), []string{d.Group})
	for _, name := range d.Labels {
		if slices.Contains(others, name) {
			return d, fmt.Errorf("column %q is a label, so it cannot be in 'ignore', 'text', 'categories' or 'group'", name)
		}
		if name == model.LabelOutput || name == model.ProbabilitiesOutput || name == model.PredictionOutput {
			return d, fmt.Errorf("label: each of several labels names an output, and %q is reserved for models with one label; rename the column", name)
		}
	}
	d.Label, d.Predict, d.Ignore = d.Labels[0], "number", slices.Concat(d.Ignore, d.Labels[1:])
	return d, nil
}

// tasks returns the labels without statistics or normalization.
func (d *Description) tasks() (tasks model.Tasks) {
	for _, name := range d.Labels {
		tasks = append(tasks, model.Task{Name: name, Number: slices.Contains(d.NumberLabels, name), Scale: 1})
	}
	return tasks
}

// checkTasks rejects a binary label that is neither 0 nor 1.
func (s *splitter) checkTasks(b *tabular.Block) error {
	if s.Labels == nil {
		return nil
	}
	return normalizeTasks(s.tasks(), make([]float32, b.Rows*len(s.Labels)), b)
}

func normalizeTasks(tasks model.Tasks, targets []float32, b *tabular.Block) error {
	for row := range b.Rows {
		end := (row + 1) * (len(b.Features) / b.Rows)
		if err := tasks.Normalize(targets[row*len(tasks):], b.Features[end-len(tasks):end]); err != nil {
			return err
		}
	}
	return nil
}

// weightedSum accumulates a weighted mean.
type weightedSum struct{ sum, weight float64 }

// countTasks adds a block of training records to the means of the labels.
func (s *splitter) countTasks(b *tabular.Block) {
	if s.taskSums == nil {
		s.taskSums = make([]weightedSum, len(s.Labels))
	}
	for i := range s.taskSums {
		for row := range b.Rows {
			label := float64(b.Features[row*len(s.columns)+len(s.features)+i])
			weight := 1.0
			if len(b.Weights) > 0 {
				weight = float64(b.Weights[row])
			}
			if label == label {
				s.taskSums[i].sum += float64(weight * label)
				s.taskSums[i].weight += weight
			}
		}
	}
}

// addTasks sets the labels of a schema.
func (s *splitter) addTasks(schema *model.Schema) {
	schema.Tasks = s.tasks()
	for i := range schema.Tasks {
		t, column := &schema.Tasks[i], &s.columns[len(s.features)+i]
		t.Records = s.trainRecords - column.missing
		if s.taskSums[i].weight > 0 {
			t.Mean = s.taskSums[i].sum / s.taskSums[i].weight
		}
		if t.Number && t.Records > 0 && s.Normalize != "none" {
			t.Offset, t.Scale = column.standardize(float64(t.Records))
		}
	}
	schema.Target = &model.Feature{Name: s.Label, Offset: schema.Tasks[0].Offset, Scale: schema.Tasks[0].Scale}
}

// ForTask returns a view of the table with only label i of the tasks, for model.Model.ForTask, and the number of records
// that have that label. Records without the label keep their index and get weight 0. The view shares the features of t.
func (t *Table) ForTask(tasks model.Tasks, i int) (view *Table, labeled int) {
	view = new(*t)
	view.numTargets = 1
	view.targets = nil
	view.weights = make([]float32, t.records)
	for r := range t.records {
		target := t.targets[r*len(tasks)+i]
		if target != target {
			target = -tasks[i].Offset * tasks[i].Scale // the label 0, on which all models agree
		} else {
			labeled, view.weights[r] = labeled+1, 1
			if t.weights != nil {
				view.weights[r] = t.weights[r]
			}
		}
		if tasks[i].Number {
			view.targets = append(view.targets, target)
		} else {
			view.labels = append(view.labels, int32(target))
		}
	}
	if labeled == t.records {
		view.weights = t.weights
	}
	return view, labeled
}
