package operator

import (
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// ThresholdConfig holds the settings of the decision_threshold operator.
type ThresholdConfig struct {
	Data  dataloader.Dataset `json:"data"`
	Model model.Trained      `json:"model"`
	// Positive names the class to which the threshold applies.
	Positive string `json:"positive,omitempty"`
	// At most one of these is set. With none, the threshold maximizes F1.
	MinPrecision float64 `json:"min_precision,omitempty"`
	MinRecall    float64 `json:"min_recall,omitempty"`
	Value        float64 `json:"value,omitempty"`
	// Header and Read apply if Data is a table.
	Header []string               `json:"header,omitempty"`
	Read   dataloader.ReadOptions `json:"read,omitzero"`
	// ZeroAsMissing is ExportConfig.ZeroAsMissing for a model file.
	ZeroAsMissing *bool `json:"zero_as_missing,omitempty"`
}

var _ = register(Operator{
	Name: "decision_threshold", position: 12,
	Traits:   Traits{ReadsTables: true, Predicts: true},
	Summary:  []string{"threshold {threshold}", "for {positive}", "precision {precision}", "recall {recall}"},
	Doc:      "Choose the probability from which a binary classifier predicts its positive class. By default, the threshold maximizes F1.",
	Computes: true,
	Settings: ObjectOf(
		Setting{Name: "data", Required: true, Type: Type{Kind: Records}, Doc: "Data to choose the threshold on: the validation set of a split step, or a table. Keep the test set for the evaluation."},
		Setting{Name: "model", Required: true, Type: Type{Kind: Model}, Doc: "Binary classifier, trained or imported. A threshold that it already has is replaced."},
		Setting{Name: "min_precision", Type: Type{Kind: Number, Range: share}, Doc: "Maximize recall, with at least this precision. The step fails if no threshold achieves it."},
		Setting{Name: "min_recall", Type: Type{Kind: Number, Range: share}, Doc: "Maximize precision, with at least this recall."},
		Setting{Name: "value", Type: Type{Kind: Number, Range: share}, Doc: "Use this threshold, and only measure its precision and recall."},
		Setting{Name: "positive", Type: Type{Kind: Text}, Doc: "Class to detect. Default: the class of the threshold that the model already has, or else the one chosen in training, such as 1, yes or the clearly rarer class."},
		scoredHeaderSetting,
		scoredReadSetting,
		zeroAsMissingSetting,
	),
	Outputs: []Output{
		{Name: "model", Kind: Trained, Doc: "The model with the threshold, which evaluate, compare, predict, export and serving apply."},
		{Name: "threshold", Kind: Number, Doc: "Lowest probability of the positive class at which the model predicts it."},
		{Name: "positive", Kind: Text, Doc: "Class to which the threshold, the precision and the recall refer."},
		{Name: "precision", Kind: Number, Doc: "Precision on the data at this threshold."},
		{Name: "recall", Kind: Number, Doc: "Recall on the data at this threshold."},
		{Name: "f1", Kind: Number, Doc: "F1 score on the data at this threshold."},
	},
	Gang: oneWorker, Retries: 1, rule: objectiveRule,
})

// share is the range (0, 1].
var share = Range{High: 1, HasLow: true, HasHigh: true, AboveLow: true}

// objectiveRule allows one objective for a threshold.
func objectiveRule(config map[string]any, _ *syntax.Node) (setting, problem string) {
	first := ""
	for _, name := range []string{"min_precision", "min_recall", "value"} {
		if config[name] == nil {
			continue
		}
		if first != "" {
			return name, "'" + first + "' and '" + name + "' each determine the threshold; remove one of them"
		}
		first = name
	}
	return "", ""
}
