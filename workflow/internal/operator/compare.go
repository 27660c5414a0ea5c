package operator

import (
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// CompareConfig holds the settings of the compare operator.
type CompareConfig struct {
	Data  dataloader.Dataset `json:"data"`
	Model model.Trained      `json:"model"`
	// Label selects one of several labels.
	Label string `json:"label,omitempty"`
	// Against is the baseline, or nil if there is none yet.
	Against *model.Trained `json:"against,omitempty"`
	// Metric names a metric of package model. If it is empty, the model's main metric is used.
	Metric string `json:"metric,omitempty"`
	// RankingMetric is set instead of Metric for a metric that earlier releases lack. SplitConfig.Robust works the same
	// way.
	RankingMetric string `json:"ranking_metric,omitempty"`
	// Confidence is the confidence level of the interval, in (0, 1).
	Confidence float64 `json:"confidence,omitempty"`
	// AtLeast is the minimum improvement, and Tolerance the non-inferiority margin. At most one of them is set.
	AtLeast   float64 `json:"at_least,omitempty"`
	Tolerance float64 `json:"tolerance,omitempty"`
	// Calibration is how far the new model's calibration may be from 1; 0 for no limit.
	Calibration float64 `json:"calibration,omitempty"`
	// Weight is the weight of each record, if Data is a table.
	Weight string `json:"weight,omitempty"`
	// Header and Read apply if Data is a table.
	Header []string               `json:"header,omitempty"`
	Read   dataloader.ReadOptions `json:"read,omitzero"`
	// ZeroAsMissing is ExportConfig.ZeroAsMissing for a model file.
	ZeroAsMissing *bool `json:"zero_as_missing,omitempty"`
	// Workers is the number of processes that score the records; 0 means 1.
	Workers int `json:"workers,omitempty"`
}

var _ = register(Operator{
	Name: "compare", position: 7,
	Traits:   Traits{ReadsTables: true, Scores: true, Compares: true, Predicts: true},
	Doc:      "Test whether a model is significantly better than a baseline. Both models are scored on the same records.",
	Computes: true,
	Settings: ObjectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: Records}, Doc: "Data to compare on: the test set of a split step, or a table such as clicks-exam@1. Records that Weir trained either model on are left out."},
		Setting{Name: "model", Required: true, Type: Type{Kind: Model}, Doc: "New model."},
		Setting{Name: "against", Type: Type{Kind: Model}, Doc: "Baseline model. If there is no baseline yet, the new model counts as better."},
		Setting{Name: "metric", Type: comparedMetricType, Doc: "Metric to compare. Default: the metric that matches the model's objective, which is log_loss for classification, rmse for regression, pinball_loss, poisson_deviance or tweedie_deviance for the quantile, poisson or tweedie loss, and auc or group_auc for ranking."},
		Setting{Name: "confidence", Default: 0.95, Type: Type{Kind: Number, Range: Between(0.5, 0.9999)}, Doc: "Confidence level of the interval that the outputs 'low' and 'high' report."},
		Setting{Name: "at_least", Type: Type{Kind: Number, Range: AtLeast(0)}, Doc: "Minimum improvement that the confidence interval must show, in the units of the metric. Default: any statistically significant improvement."},
		Setting{Name: "tolerance", Type: Type{Kind: Number, Range: greaterThan(0)}, Doc: "Non-inferiority margin: also accept the new model if the confidence interval shows that it is worse by no more than this. Use it for models that are retrained daily."},
		Setting{
			Name: "calibration", Since: edition.CalibrationLimits, Type: Type{Kind: Number, Range: openInterval(0, 1)},
			Doc: "For two classes: maximum distance from 1 of the new model's calibration, as evaluate reports it. 0.1 allows 0.9 to 1.1. " +
				"A model outside the limit is not better, even if there is no baseline. Default: no limit.",
		},
		Setting{Name: "label", Type: Type{Kind: Text}, Doc: "For a model with several labels: the label by which the models are compared. Default: the first."},
		Setting{Name: "weight", Since: edition.PopulationScores, Type: Type{Kind: Text}, Doc: "Column or formula that gives the weight of each record for both models, if the data is a table. Default: 1."},
		scoredHeaderSetting,
		scoredReadSetting,
		zeroAsMissingSetting,
		scoringWorkersSetting,
	),
	Outputs: []Output{
		{Name: "better", Kind: Boolean, Doc: "Whether the new model should replace the baseline."},
		{Name: "difference", Kind: Number, Doc: "Improvement over the baseline, in the units of the metric; negative if the new model is worse. If there is no baseline, the outputs 'difference', 'low', 'high' and 'score_against' are not set."},
		{Name: "low", Kind: Number, Doc: "Lower bound of the confidence interval of the improvement."},
		{Name: "high", Kind: Number, Doc: "Upper bound of the confidence interval of the improvement."},
		{Name: "score", Kind: Number, Doc: "Value of the metric for the new model."},
		{Name: "score_against", Kind: Number, Doc: "Value of the metric for the baseline."},
		{Name: "calibration", Kind: Number, Doc: "Calibration of the new model, if the setting 'calibration' limits it."},
		{Name: "metric", Kind: Text, Doc: "Name of the metric."},
		{Name: "weight", Kind: Text, Doc: "Column or formula by which the records were weighted for both models, or 1."},
		{Name: "records", Kind: Integer, Doc: "Number of records that were scored."},
		{Name: "left_out", Kind: Integer, Doc: "Number of records that were left out, because a model was or may have been trained on them."},
	},
	Gang: severalWorkers, Retries: 1,
	rule: func(config map[string]any, _ *syntax.Node) (setting, problem string) {
		moveRankingMetric(config)
		if config["at_least"] != nil && config["tolerance"] != nil {
			return "tolerance", "'at_least' requires an improvement, but 'tolerance' allows a regression; remove one of them"
		}
		return "", ""
	},
})
