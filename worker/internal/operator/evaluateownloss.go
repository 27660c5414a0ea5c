package operator

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// ErrNoTokens reports a dataset on which a module's own loss is undefined.
var ErrNoTokens = errors.New("forward returned 0 tokens for every record, so the loss is undefined; check that truncation and masking leave some labels")

// evaluateOwnLoss is runEvaluate for a module that returns its own loss.
func evaluateOwnLoss(ctx context.Context, step Step, config workflow.EvaluateConfig, slices []model.Category) (map[string]any, error) {
	if len(config.Metrics) > 0 || (config.Importance != nil && *config.Importance) || config.Positive != "" || config.Label != "" ||
		config.Data.Schema.Weight != "" {
		return nil, Permanent(errors.New("'metrics', 'importance', 'positive', 'label' and 'weight' do not apply to a model without a label; remove them"))
	}
	s, data, release, err := openNative(ctx, step, config.Model, config.Data)
	if err != nil {
		return nil, err
	}
	defer release()
	if err := s.findSlices(ctx, step, data, slices); err != nil {
		return nil, err
	}
	evaluation := s.Model.NewEvaluation()
	if err := s.evaluateDataset(ctx, evaluation, data, nil); err != nil {
		return nil, err
	}
	if record, found := evaluation.Invalid(); found {
		return nil, Permanent(atRecord(ctx, s.open, data, record, errors.New("the loss is NaN or infinite; check how the module handles this record")))
	}
	if evaluation.Tokens() == 0 {
		return nil, Permanent(ErrNoTokens)
	}
	outputs := metricsOf(evaluation, s.numRecords())
	outputs["tokens"], outputs["model_digest"] = evaluation.Tokens(), config.Model.Digest
	if len(slices) > 0 {
		outputs["slices"] = s.scoreSlices()
	}
	return outputs, nil
}
