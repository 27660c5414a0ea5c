package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
)

// request makes s.collected, which must be empty, compute the named metrics.
func (s *Scorer) request(names []string) (err error) {
	if s.collected.Requested, err = evaluation.ParseMetrics(names); err != nil {
		return Permanent(fmt.Errorf("metrics: %w", err))
	}
	return nil
}

// addRequested adds the requested metrics that outputs lacks. A metric that does not apply to the model is an error; one
// that these labels leave undefined is a warning.
func (s *Scorer) addRequested(step Step, outputs map[string]any) error {
	if s.collected == nil {
		return nil
	}
	for _, m := range s.collected.Requested {
		if outputs[m.String()] != nil {
			continue
		}
		switch score, err := s.collected.Score(m); {
		case errors.Is(err, evaluation.ErrDegenerateLabels):
			step.Notes.Notef("%v", err)
		case err != nil:
			return Permanent(fmt.Errorf("metrics: %w", err))
		default:
			outputs[m.String()] = score
		}
	}
	return nil
}

// scoreSamples evaluates the model by a metric of package evaluation. earlier is the model that it is compared with, or nil.
func (v *scoredModel) scoreSamples(ctx context.Context, s *Scorer, data dataloader.Dataset, m evaluation.Metric, earlier *scoredModel) (err error) {
	records := s.collect(data)
	records.Requested = []evaluation.Metric{m}
	positive := ""
	if earlier != nil && len(records.Classes) == 2 {
		positive = earlier.positive
	}
	if err := s.choosePositive(positive); err != nil {
		return err
	}
	if m.UsesRanks() {
		if err := s.requirePositive(m.String(), "list the 'classes' in the split step, with the positive one last"); err != nil {
			return err
		}
	}
	if len(records.Classes) == 2 {
		v.positive = records.Classes[1]
	}
	if err := s.evaluateAll(ctx, v.evaluation, data, v.addLabels); err != nil {
		return err
	}
	if v.samples, err = records.Samples(m); err != nil {
		return Permanent(err)
	}
	v.score, err = records.Score(m)
	return err
}

// compare returns the improvement of v over the baseline.
func (v *scoredModel) compare(baseline *scoredModel, metric string, confidence float64) (model.Comparison, error) {
	if v.samples == nil {
		return v.evaluation.Compare(baseline.evaluation, confidence)
	}
	if !slices.EqualFunc(v.samples, baseline.samples, func(a, b evaluation.Sample) bool { return a.Index == b.Index }) {
		return model.Comparison{}, fmt.Errorf("the models group the records differently, so their %s is not comparable; choose another metric", metric)
	}
	gains := make([]float64, len(v.samples))
	weights := make([]float64, len(v.samples))
	for i, sample := range v.samples {
		gains[i], weights[i] = sample.Value-baseline.samples[i].Value, sample.Weight
		if model.LowerIsBetter(metric) {
			gains[i] = -gains[i]
		}
	}
	return model.CompareMeans(gains, weights, confidence)
}
