package model

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/model/internal/multitask"
)

// Task is one of the labels of a multi-task model; see Schema.Tasks.
type Task = multitask.Task

// Tasks are the labels of a multi-task model, in the order of its outputs.
type Tasks = multitask.Tasks

// MaxTasks is the maximum number of labels of a model.
const MaxTasks = multitask.MaxTasks

// TotalLoss is the main metric of a multi-task model: its mean training loss.
const TotalLoss = "loss"

// taskLoss is the only loss for several labels, so it is not registered.
var taskLoss = &Loss{
	Name: "multi-task", label: numericLabel, metrics: regressionMetrics,
	link: &Link{apply: func(m *Model, dst, outputs []float32) { m.tasks.Predict(dst, outputs) }},
}

// NumTargets returns the number of labels per record.
func (s Schema) NumTargets() int { return max(len(s.Tasks), 1) }

// setTasks validates the settings that concern several labels.
func (m *Model) setTasks(spec Spec, schema Schema) (err error) {
	m.tasks = schema.Tasks
	switch {
	case m.tasks == nil && len(spec.LabelWeights) > 0:
		return errors.New("model: 'label_weights' requires several labels, but the data has one; remove the setting")
	case m.tasks == nil:
		return nil
	case spec.Catalog != nil:
		return errors.New("model: a catalog needs data without a label, but the data has several; remove 'label' from the split step")
	case spec.Trees != nil:
		return errors.New("model: trees predict one label, but the data has several; train one model per label, or use 'layers'")
	case spec.Program != nil && spec.Class == "":
		return errors.New("model: the data has several labels, which only built-in layers and PyTorch modules support")
	case spec.Loss != "" || spec.Group != "":
		return errors.New("model: 'loss' and 'group' apply to one label, but the data has several, " +
			"whose losses follow from 'predict' in the split step; remove them")
	case (spec.Pairs != nil && *spec.Pairs) || (spec.Factors > 0 && len(spec.Layers) == 0):
		return errors.New("model: pairwise products of factors yield one output, but the data has several labels; " +
			"pass the factors to shared 'layers', without 'pairs'")
	}
	if err := m.tasks.Validate(); err != nil {
		return fmt.Errorf("model: label: %w", err)
	}
	if m.taskWeights, err = m.tasks.Weights(spec.LabelWeights); err != nil {
		return fmt.Errorf("model: label_weights: %w", err)
	}
	return nil
}

// ForTask returns the schema of a model that has only label i of s.Tasks.
func (s Schema) ForTask(i int) Schema {
	t := s.Tasks[i]
	s.Tasks, s.Label, s.Target = nil, t.Name, nil
	if t.Number {
		s.Target = &Feature{Name: t.Name, Offset: t.Offset, Scale: t.Scale}
	} else {
		s.Classes = []string{"0", "1"}
	}
	return s
}

// ForTask returns a view of a multi-task model that predicts only label i. It has the same parameters, and cannot be
// trained.
func (m *Model) ForTask(i int) *Model {
	view, schema := *m, Schema{Tasks: m.tasks}.ForTask(i)
	view.tasks, view.whole, view.task = nil, m, i
	view.classes = len(schema.Classes)
	view.target = schema.Target
	view.loss = crossEntropy
	view.link = SigmoidLink
	if schema.IsNumber() {
		view.loss, view.link = squaredError, IdentityLink
	}
	return &view
}

// inferTask is Infer for a view from ForTask.
func (m *Model) inferTask(ws *Workspace, params []float32, b Batch) ([]float32, error) {
	outputs, err := m.whole.Infer(ws, params, b)
	if err != nil {
		return nil, err
	}
	for r := range b.Rows {
		outputs[r] = outputs[r*m.outputs+m.task]
	}
	return outputs[:b.Rows], nil
}

// addTasks adds a batch to the evaluation of each label, skipping the records that lack that label.
func (e *Evaluation) addTasks(b Batch, outputs []float32) {
	m := e.model
	for i := len(e.tasks); i < len(m.tasks); i++ {
		e.tasks = append(e.tasks, m.ForTask(i).NewEvaluation())
	}
	if i := slices.IndexFunc(outputs, func(y float32) bool { return y*0 != 0 }); i >= 0 && e.invalid == 0 {
		e.invalid = 1 + e.records + i/m.outputs
	}
	e.records += b.Rows
	e.loss += m.evalLoss(m.loss, e.workspace, b, outputs, resize(&e.workspace.deltas[0], len(outputs)))
	for r := range b.Rows {
		e.weight += float64(b.weight(r))
	}
	for i, task := range e.tasks {
		var labeled Batch
		var column []float32
		for r := range b.Rows {
			switch target := b.Targets[r*m.outputs+i]; {
			case target != target:
				continue
			case m.tasks[i].Number:
				labeled.Targets = append(labeled.Targets, target)
			default:
				labeled.Labels = append(labeled.Labels, int32(target))
			}
			labeled.Rows = labeled.Rows + 1
			column = append(column, outputs[r*m.outputs+i])
			if b.Weights != nil {
				labeled.Weights = append(labeled.Weights, b.Weights[r])
			}
			if b.Groups != nil {
				labeled.Groups = append(labeled.Groups, b.Groups[r])
			}
		}
		if labeled.Rows > 0 {
			task.addOutputs(labeled, column)
		}
	}
}

// taskMetrics returns TotalLoss, and the metrics of each label under names such as click_auc.
func (e *Evaluation) taskMetrics() map[string]float64 {
	metrics := map[string]float64{TotalLoss: e.loss / e.weight}
	for i, task := range e.tasks {
		for name, value := range task.Metrics() {
			metrics[e.model.tasks[i].Name+"_"+name] = value
		}
	}
	return metrics
}

// MetricName returns the key of a metric in Evaluation.Metrics. With several labels, it refers to the first.
func (m *Model) MetricName(metric string) string {
	if m.tasks == nil || metric == TotalLoss {
		return metric
	}
	return m.tasks[0].Name + "_" + metric
}

// describeLabels lists the labels for a message.
func (s Schema) describeLabels() string {
	if s.Tasks == nil {
		return s.Label
	}
	return s.Tasks.String()
}
