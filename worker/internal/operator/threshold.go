package operator

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/workflow"
)

// DecisionThreshold implements the "decision_threshold" operator, which outputs its model with a model.Decision.
var DecisionThreshold = define("decision_threshold", runThreshold)

func runThreshold(ctx context.Context, step Step, config workflow.ThresholdConfig) (map[string]any, error) {
	if config.Model.Schema.Tasks != nil {
		return nil, Permanent(errors.New("a decision threshold needs a model with one label, but this one has several; " +
			"apply thresholds to its outputs in the client"))
	}
	s, data, release, err := openScorer(ctx, step, config.Model, config.Data)
	if err != nil {
		return nil, err
	}
	defer release()
	records := s.collect(data)
	if records.Task != evaluation.Binary {
		return nil, Permanent(fmt.Errorf("a decision threshold needs a binary classifier, but this is a %s model; remove the step", records.Task))
	}
	info := s.Predictor.Info()
	if info.UnlistedClasses {
		return nil, Permanent(errUnnamedClasses)
	}
	if err := s.choosePositive(config.Positive); err != nil {
		return nil, err
	}
	if err := s.requirePositive("the threshold", "set 'positive' to the class to detect"); err != nil {
		return nil, err
	}
	if err := s.evaluateAll(ctx, s.Model.NewEvaluation(), data, nil); err != nil {
		return nil, err
	}
	if len(records.All()) == 0 {
		return nil, Permanent(errNoWeight)
	}
	decision := model.Decision{Class: scoring.OwnClass(s.Predictor, s.positive()), Threshold: config.Value, Objective: "fixed"}
	if config.Value == 0 {
		objective := evaluation.Objective{MinPrecision: config.MinPrecision, MinRecall: config.MinRecall}
		if decision.Threshold, err = records.Choose(objective); err != nil {
			return nil, Permanent(err)
		}
		decision.Threshold, decision.Objective = min(max(decision.Threshold, 0), 1), objective.String()
		if set := data.Selection; set != nil && !set.Validates {
			step.Notes.Notef("the threshold is chosen on a training or test set, so its precision and recall there are optimistic; " +
				"set 'validation' in the split step, and use that set as the data")
		}
		if s.numRecords() > records.Capacity() {
			step.Notes.Notef("the threshold is chosen on a random sample of %d records", records.Capacity())
		}
	}
	outputs := map[string]any{"model": config.Model.WithDecision(decision), "threshold": decision.Threshold, "positive": records.Classes[1]}
	for name, value := range records.MetricsAt(decision.Threshold) {
		outputs[name] = value
	}
	step.Logger.Info("threshold chosen", "class", records.Classes[1], "threshold", decision.Threshold, "objective", decision.Objective)
	return outputs, nil
}

var errUnnamedClasses = errors.New("a decision threshold needs a classifier that names exactly two classes; " +
	"if this is one, specify 'classes' " + imported.NamingHint)

// setDecision replaces the decision threshold of an imported model, unless decision is nil.
func setDecision(d *foreign.Description, decision *model.Decision) error {
	if decision == nil {
		return nil
	}
	if d.Signature == nil || len(d.Signature.Classes) != 2 {
		return Permanent(errUnnamedClasses)
	}
	d.Signature.Decision = decision
	return nil
}

var errNoWeight = errors.New("all records have the weight 0; check 'weight' in the split step")
