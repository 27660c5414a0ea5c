package operator

import (
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// EvaluateConfig holds the settings of the evaluate operator.
type EvaluateConfig struct {
	Data  dataloader.Dataset `json:"data"`
	Model model.Trained      `json:"model"`
	// Label selects one of several labels.
	Label string `json:"label,omitempty"`
	// Slices are categorical features (see model.ParseCategory) whose values are also scored separately.
	Slices []string `json:"slices,omitempty"`
	// Metrics are further metrics; see evaluation.ParseMetric.
	Metrics []string `json:"metrics,omitempty"`
	// Importance turns permutation importance on or off. If it is nil, the cost decides.
	Importance *bool `json:"importance,omitempty"`
	// Positive names the positive class of a binary classifier.
	Positive string `json:"positive,omitempty"`
	// Seen has the records whose items a model with a catalog must not recommend to the same user again.
	Seen *dataloader.Dataset `json:"seen,omitempty"`
	// Weight and Group apply if Data is a table. Group defaults to that of the model's training data.
	Weight string `json:"weight,omitempty"`
	Group  string `json:"group,omitempty"`
	// Header and Read apply if Data is a table.
	Header []string               `json:"header,omitempty"`
	Read   dataloader.ReadOptions `json:"read,omitzero"`
	// ZeroAsMissing is ExportConfig.ZeroAsMissing for a model file.
	ZeroAsMissing *bool `json:"zero_as_missing,omitempty"`
	// Workers is the number of processes that score the records; 0 means 1.
	Workers int `json:"workers,omitempty"`
}

var _ = register(Operator{
	Name: "evaluate", position: 3,
	Traits:   Traits{ReadsTables: true, Scores: true},
	Summary:  []string{"accuracy {accuracy}", "auc {auc}", "log_loss {log_loss}", "pinball_loss {pinball_loss}", "poisson_deviance {poisson_deviance}", "tweedie_deviance {tweedie_deviance}", "rmse {rmse}", "perplexity {perplexity}", "ndcg@10 {ndcg@10}", "recall@10 {recall@10}"},
	Computes: true,
	Doc:      "Compute metrics and an evaluation report for a model on held-out data.",
	Settings: ObjectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: Records}, Doc: "Data to evaluate on: the test set of a split step, or a table such as clicks-exam@1, which is read with the model's preprocessing. Records that Weir trained the model on are left out, unless the data is a training set."},
		Setting{Name: "model", Required: true, Type: Type{Kind: Model}, Doc: "Model to evaluate."},
		metricsSetting,
		Setting{Name: "slices", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 10}, Doc: "Columns or categorical features, such as city or bin(age, 10), by which to break down the metrics and find where the model is weak. Metrics are reported for each of the 20 most frequent values. The columns do not have to be inputs of the model."},
		Setting{Name: "importance", Type: Type{Kind: Boolean}, Doc: "Whether the report has the permutation importance of the model's columns. Default: only if it does not make the evaluation much slower."},
		Setting{Name: "positive", Type: Type{Kind: Text}, Doc: "Positive class of a binary classifier, to which precision, recall and the curves refer. Default: the class of the model's decision threshold, or else the one chosen in training, such as 1, yes or the clearly rarer class."},
		Setting{Name: "seen", Type: Type{Kind: Dataset}, Doc: "For a model with a catalog: earlier records, usually the training set. Their items are not candidates for the same user. Default: the earlier sets of the split, unless the test set has its own files."},
		Setting{Name: "weight", Type: Type{Kind: Text}, Doc: "Column or formula that gives the weight of each record, if the data is a table. Default: 1."},
		Setting{Name: "group", Type: Type{Kind: Text}, Doc: "Column that identifies related records, for group_auc and ndcg, if the data is a table. Default: the group that Weir trained the model with, if the table has it."},
		Setting{Name: "label", Type: Type{Kind: Text}, Doc: "For a model with several labels: the label that the outputs and the report describe. Default: the first."},
		scoredHeaderSetting,
		scoredReadSetting,
		zeroAsMissingSetting,
		scoringWorkersSetting,
	),
	Outputs: []Output{
		{Name: "accuracy", Kind: Number, Doc: "Classification: fraction of the records whose class was predicted correctly."},
		{Name: "log_loss", Kind: Number, Doc: "Classification: mean negative log probability of the true class."},
		{Name: "auc", Kind: Number, Doc: "Binary classification: area under the ROC curve. For 3 to 20 classes, the mean one-vs-rest AUC."},
		{Name: "group_auc", Kind: Number, Doc: "Binary classification and ranking, if the model or the split sets 'group': mean AUC within the groups."},
		{Name: "calibration", Kind: Number, Doc: "Binary classification: mean predicted probability of the positive class, divided by its actual frequency. The ideal value is 1."},
		{Name: "calibration_error", Kind: Number, Doc: "Binary classification: mean difference between the predicted probability of the positive class and its actual frequency, over 20 bins of records sorted by probability."},
		{Name: "rmse", Kind: Number, Doc: "Regression: root mean squared error, in the units of the label."},
		{Name: "precision", Kind: Number, Doc: "Classification: fraction of the predictions of the positive class that are correct. For more than two classes, the mean over the classes."},
		{Name: "recall", Kind: Number, Doc: "Classification: fraction of the records of the positive class that are predicted as such. For more than two classes, the mean over the classes."},
		{Name: "f1", Kind: Number, Doc: "Classification: harmonic mean of precision and recall. For more than two classes, the mean over the classes."},
		{Name: "assumed_positive", Kind: Text, Doc: "The class that precision, recall and f1 describe, only if Weir had to assume it. A condition on them then needs 'positive'."},
		{Name: "average_precision", Kind: Number, Doc: "Binary classification and ranking: area under the precision-recall curve. For 3 to 20 classes, the one-vs-rest mean."},
		{Name: "ndcg", Kind: Number, Doc: "With groups, for two classes or a non-negative numeric label: mean normalized discounted cumulative gain of the 10 highest scores of each group."},
		{Name: "mae", Kind: Number, Doc: "Regression: mean absolute error, in the units of the label."},
		{Name: "r2", Kind: Number, Doc: "Regression: coefficient of determination. It is 1 for perfect predictions and 0 for the mean label."},
		{Name: "pinball_loss", Kind: Number, Doc: "For the quantile loss: mean pinball loss at the model's quantile, in the units of the label."},
		{Name: "poisson_deviance", Kind: Number, Doc: "For the poisson loss: mean Poisson deviance."},
		{Name: "tweedie_deviance", Kind: Number, Doc: "For the tweedie loss: mean Tweedie deviance at the model's variance power."},
		{Name: "loss", Kind: Number, Doc: "Language model: mean loss per token."},
		{Name: "perplexity", Kind: Number, Doc: "Language model: e to the power of the loss."},
		{Name: "tokens", Kind: Integer, Doc: "Language model: number of tokens that the loss covers."},
		{Name: "baseline", Kind: Number, Doc: "Main metric of the best constant prediction: log_loss, rmse, pinball_loss, poisson_deviance, tweedie_deviance, or auc for ranking. With a catalog, it is the ndcg@10 of the most popular items."},
		{Name: "beats_baseline", Kind: Boolean, Doc: "Whether the model is better than the baseline."},
		{Name: "report", Kind: File, Doc: "Evaluation report, as a JSON file; see docs/guides/evaluation.md."},
		{Name: "model_digest", Kind: Text, Doc: "Digest of the evaluated model."},
		{Name: "unknown_share", Kind: Number, Doc: "For a model with categorical features: fraction of the categorical values in the data that were not seen in training. The model has no information about these values."},
		{Name: "records", Kind: Integer, Doc: "Number of records that were scored."},
		{Name: "labels", Kind: List, Doc: "For a model with several labels: the metrics of each, over the records that have it."},
		{Name: "queries", Kind: Integer, Doc: "For a model with a catalog: number of queries over which ndcg@10, recall@10 and mrr are averaged."},
		{Name: "items", Kind: Integer, Doc: "For a model with a catalog: number of items that were ranked."},
		{Name: "slices", Kind: List, Doc: "The same metrics for each value of each slice."},
	},
	Gang: severalWorkers, Retries: 1, rule: evaluateRule, moreOutputs: requestedOutputs,
})

// scoringWorkersSetting is shared by the operators that score records.
var scoringWorkersSetting = Setting{
	Name: "workers", Since: edition.SharedScoring, Early: true, Type: Type{Kind: Integer, Range: Between(1, 1024)},
	Doc: "Number of worker processes that score the records side by side. Each loads the model, and gets the step's resources. " +
		"It affects speed, not the result. Default: 1.",
}
