package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/workflow"
)

// Compare implements the "compare" operator, which scores two models on the same records and reports whether the first
// is better.
var Compare = define("compare", withWorkers(runCompare))

func runCompare(ctx context.Context, step Step, config workflow.CompareConfig) (map[string]any, error) {
	if config.Model.IsImported() && config.Against != nil && !config.Against.IsImported() {
		config.Data = config.Data.WithSchema(config.Against.Schema) // An imported model adopts the label and classes of the other.
	}
	config.Metric = cmp.Or(config.RankingMetric, config.Metric)
	config.Data.Schema.Group = config.Model.Spec.GroupColumn(config.Model.Schema, config.Data.Schema.Group)
	if config.Data.Selection != nil && config.Weight != "" {
		return nil, Permanent(errors.New("'weight' applies only to a table, but the data is a set of a split; set it in the split step"))
	}
	config.Data.Schema.Weight = cmp.Or(config.Weight, config.Data.Schema.Weight)
	fair, err := chooseFairRecords(ctx, step, config.Data, config.Model, config.Against)
	if err != nil {
		return nil, err
	}
	config.Data = fair.data
	if config.Against != nil {
		step.workers.addPass()
	}
	candidate, err := scoreForComparison(ctx, step, &config, config.Model, nil)
	if err != nil {
		return nil, fmt.Errorf("model: %w", err)
	}
	outputs := map[string]any{"metric": config.Metric, "records": len(candidate.labels) - candidate.unscored, "score": candidate.score}
	outputs["left_out"] = fair.leftOut
	if step.scoresPopulation() {
		outputs["weight"] = cmp.Or(config.Data.Schema.Weight, "1")
	}
	isCalibrated := candidate.checkCalibration(step, config.Calibration, outputs)
	if config.Against == nil {
		outputs["better"] = isCalibrated
		if isCalibrated {
			step.Notes.Notef("there is no baseline model to compare with, so this model counts as better")
		}
		return outputs, nil
	}
	if config.Against.IsImported() {
		config.Data = candidate.data
	} else if config.Against.Schema.Tasks != nil {
		config.Label = candidate.data.Schema.Label
	} else if err := checkSameTask(candidate.data.Schema, config.Against.Schema); err != nil {
		return nil, Permanent(err)
	}
	baseline, err := scoreForComparison(ctx, step, &config, *config.Against, candidate)
	columns := dataloader.Dataset{Schema: config.Against.Schema}.FingerprintColumns()
	if IsPermanent(err) && !config.Against.IsImported() && columns != candidate.data.FingerprintColumns() {
		return nil, fmt.Errorf("against: %w; if the data has lost a column that only the baseline reads, remove 'against' for one run", err)
	} else if err != nil {
		return nil, fmt.Errorf("against: %w", err)
	}
	if err := cmp.Or(checkSameTask(candidate.data.Schema, baseline.data.Schema), checkSameRecords(candidate.labels, baseline.labels)); err != nil {
		return nil, Permanent(err)
	}
	outputs["score_against"] = baseline.score
	result, err := candidate.compare(baseline, config.Metric, config.Confidence)
	if err != nil {
		return nil, Permanent(err)
	}
	outputs["difference"], outputs["low"], outputs["high"] = result.Difference, result.Low, result.High
	outputs["better"] = isBetter(result, config.AtLeast, config.Tolerance) && !fair.favorsModel && isCalibrated
	return outputs, nil
}

// isBetter decides by the lower bound of the confidence interval. With a tolerance, it is a non-inferiority test.
func isBetter(c model.Comparison, atLeast, tolerance float64) bool {
	if tolerance > 0 {
		return c.Low >= -tolerance
	}
	return c.Low > 0 && c.Low >= atLeast
}

// scoredModel is the evaluation of one model. labels holds the label of each record in a model-independent encoding.
type scoredModel struct {
	model      *model.Model
	evaluation *model.Evaluation
	data       dataloader.Dataset
	labels     []float32
	ranks      []float32 // by class; see addLabels
	score      float64
	// samples and the positive class are set only for a metric of package evaluation.
	samples  []evaluation.Sample
	positive string
	unscored int // records without the label
	// scorer is set if the model's calibration is limited.
	scorer *Scorer
}

// scoreForComparison evaluates a model. If config names no metric, it sets config.Metric to the model's main metric. The
// baseline is scored with the candidate's loss. The candidate argument is nil when the candidate itself is scored.
func scoreForComparison(
	ctx context.Context, step Step, config *workflow.CompareConfig, trained model.Trained, candidate *scoredModel,
) (*scoredModel, error) {
	s, data, release, err := openLabel(ctx, step, trained, config.Data, config.Label)
	if err != nil {
		return nil, err
	}
	defer release()
	if candidate != nil {
		s.Model = s.Model.WithRegressionLoss(candidate.model.RegressionLoss())
	}
	v := &scoredModel{model: s.Model, evaluation: s.Model.NewEvaluation(), data: data, unscored: s.unlabeled}
	config.Metric = cmp.Or(config.Metric, s.Model.MainMetric())
	v.labels, v.ranks = make([]float32, 0, s.numRecords()), alphabeticalRanks(data.Schema.Classes)
	if candidate == nil && config.Calibration > 0 {
		if err := v.measureCalibration(s); err != nil {
			return nil, err
		}
	}
	if m, err := evaluation.ParseMetric(config.Metric); err == nil && (m.Kind != evaluation.GroupAUC || data.Schema.IsNumber()) {
		return v, v.scoreSamples(ctx, s, data, m, candidate)
	}
	if err := v.evaluation.CompareBy(config.Metric); err != nil {
		return nil, Permanent(err)
	}
	if err := s.evaluateAll(ctx, v.evaluation, data, v.addLabels); err != nil {
		return nil, err
	}
	v.score = v.evaluation.Metrics()[config.Metric]
	return v, nil
}

// alphabeticalRanks returns the position of each class among the sorted ones.
func alphabeticalRanks(classes []string) []float32 {
	ranks := make([]float32, len(classes))
	sorted := slices.Sorted(slices.Values(classes))
	for i, class := range classes {
		ranks[i] = float32(slices.Index(sorted, class))
	}
	return ranks
}

// addLabels appends the labels of a batch: the unnormalized target for regression, or the alphabetical rank of the class.
func (v *scoredModel) addLabels(b model.Batch) {
	for _, label := range b.Labels {
		v.labels = append(v.labels, v.ranks[label])
	}
	for _, target := range b.Targets {
		v.labels = append(v.labels, target/v.data.Schema.Target.Scale+v.data.Schema.Target.Offset)
	}
}

// checkSameTask returns an error unless two models predict the same column with the same classes.
func checkSameTask(a, b model.Schema) error {
	switch {
	case a.Label != b.Label:
		return fmt.Errorf("the models predict different columns: %s and %s", a.Label, b.Label)
	case a.IsNumber() != b.IsNumber():
		return fmt.Errorf("one model is a regression model and the other is a classifier for column %s", a.Label)
	case !slices.Equal(slices.Sorted(slices.Values(a.Classes)), slices.Sorted(slices.Values(b.Classes))):
		return fmt.Errorf("the models have different classes for column %s: %.100q and %.100q; set 'classes' in the split step to make them match",
			a.Label, a.Classes, b.Classes)
	}
	return nil
}

// checkSameRecords returns an error if the models were scored on different records, which happens when only one of them
// can read a record.
func checkSameRecords(a, b []float32) error {
	same := len(a) == len(b)
	for i := 0; same && i < len(a); i++ {
		// Each model normalizes targets differently, so allow for rounding.
		same = max(a[i]-b[i], b[i]-a[i]) <= 1e-4*max(1, a[i], -a[i])
	}
	if !same {
		return errors.New("the models handle missing values differently, so they cannot read the same records; " +
			"compare them on a dataset without invalid records")
	}
	return nil
}
