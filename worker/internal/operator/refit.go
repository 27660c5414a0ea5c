package operator

import (
	"context"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

// checkRefit returns an error if a refit is much worse than the model whose evaluation it carries. No held-out records remain, so
// both are scored on the training set of the refit, where a healthy refit has the advantage.
func checkRefit(ctx context.Context, step Step, t model.Trained) error {
	data, ok := trainingSet(t, t.Schema)
	if !ok || t.Original == nil || t.Schema.Positives || t.Schema.Tasks != nil {
		return nil
	}
	var fits [2]*scoring.Fit
	for i, trained := range []model.Trained{*t.Original, t} { // Only one model is in memory at a time.
		var err error
		if fits[i], err = measureFit(ctx, step, trained, data); err != nil {
			step.Notes.Notef("the refit was not compared with the model whose evaluation it carries: %v", err)
		}
		if fits[i] == nil {
			return nil
		}
	}
	d, found := fits[1].DegradationFrom(fits[0])
	if !found {
		return nil
	}
	return Permanent(fmt.Errorf("the refit is much worse than the model whose evaluation it carries: its %s is %.4g instead of %.4g on %s of its "+
		"training records; check the validation and test sets for extreme values and wrong labels, or export the evaluated model instead",
		d.Metric, d.After, d.Before, humanize.Count(d.Records)))
}

// measureFit returns nil for a model that an export cannot run, or whose scores only rank the records.
func measureFit(ctx context.Context, step Step, t model.Trained, data dataloader.Dataset) (*scoring.Fit, error) {
	b, m, err := readTrained(ctx, step, t)
	if err != nil {
		return nil, err
	}
	if _, ranks := m.RankedWithin(); ranks || !exportCanScore(b) {
		return nil, nil
	}
	p, err := model.NewPredictor(b, m)
	if err != nil {
		return nil, err
	}
	return scoring.MeasureFit(ctx, p, data, step.files().Of(data))
}
