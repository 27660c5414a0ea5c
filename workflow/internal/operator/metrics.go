package operator

import (
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var metricsSetting = Setting{
	Name: "metrics", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1, AtMost: 20},
	Doc: "Further metrics: normalized_entropy, group_auc, ndcg@K, recall@K, mrr or mrr@K, as in ndcg@10. " +
		"Each becomes an output of the same name. All but the first need groups or a catalog. See docs/guides/ranking.md.",
}

// evaluateRule validates the slices and the metrics, except those that come from another step.
func evaluateRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	metrics, _ := config["metrics"].([]any)
	for _, metric := range metrics {
		name, _ := metric.(string)
		if found, _ := expression.References(name); len(found) > 0 {
			continue
		}
		if _, err := evaluation.ParseMetric(name); err != nil {
			return "metrics", "metrics: " + err.Error()
		}
	}
	return categoryRule("slices")(config, with)
}

// requestedOutputs returns the outputs that the setting "metrics" adds.
func requestedOutputs(with *syntax.Node) (outputs []Output) {
	if list := with.Get("metrics"); list != nil {
		for _, item := range list.Items {
			if m, err := evaluation.ParseMetric(item.StringValue()); err == nil && m.Kind != evaluation.GroupAUC {
				outputs = append(outputs, Output{Name: m.String(), Kind: Number})
			}
		}
	}
	return outputs
}

// rankingChoices are the metrics of compare that package evaluation computes.
var rankingChoices = []string{
	evaluation.NormalizedEntropy, evaluation.MRR, "ndcg@5", "ndcg@10", "ndcg@20", "ndcg@100", "recall@5", "recall@10", "recall@20", "recall@100",
}

// comparedMetricType is the type of the setting "metric" of compare.
var comparedMetricType = Type{
	Kind: Text, Choices: append([]string{model.Accuracy, model.LogLoss, model.AreaROC, model.GroupROC, model.RMSE}, rankingChoices...),
	movedChoices: rankingChoices,
}

// moveRankingMetric sets CompareConfig.RankingMetric.
func moveRankingMetric(config map[string]any) {
	if name, _ := config["metric"].(string); slices.Contains(rankingChoices, name) {
		delete(config, "metric")
		config["ranking_metric"] = name
	}
}
