package operator

import (
	"encoding/json"
	"fmt"

	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// maxCandidates limits the scores of one batch of a model with a catalog.
const maxCandidates = 1 << 26

var catalogSetting = Setting{
	Name: "catalog", Optional: true,
	Doc: "Train a retrieval model, which finds the best items of a catalog for a query. " +
		"The data has no label: each record is a query and the item that it chose. See docs/guides/retrieval.md.",
	Type: ObjectOf(
		Setting{Name: "by", Required: true, Type: Type{Kind: Text}, Doc: "Categorical column that names the item. All other inputs of the data form the query."},
		Setting{Name: "data", Type: Type{Kind: File, Table: true}, Doc: "Table with one record per item: the column 'by' and the item's features. Default: the items of the training set, and those of the earlier model in a warm start."},
		Setting{Name: "categories", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 100}, Doc: "Categorical features of an item in 'data', written as in the split step."},
		Setting{Name: "numbers", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtMost: 4096}, Doc: "Numeric columns of 'data' to use as features. They are standardized, and a missing value is replaced by the mean."},
		Setting{Name: "repeats", Type: Type{Kind: Boolean}, Doc: "Whether users choose the same item again. By default, the items that a user chose in training are neither negatives nor candidates in an evaluation."},
	),
}

var negativesSetting = Setting{
	Name: "negatives", Optional: true,
	Doc: "For 'catalog': the items with which the chosen item of a record is compared.",
	Type: ObjectOf(
		Setting{Name: "samples", Type: Type{Kind: Integer, Range: Between(1, 4096)}, Doc: fmt.Sprintf("Number of items to sample for each record. Default: %d.", training.DefaultSamples)},
		Setting{Name: "power", Type: Type{Kind: Number, Range: Between(0, 1)}, Doc: fmt.Sprintf("An item is sampled in proportion to this power of its frequency in the training set, so 0 is uniform. Default: %v.", training.DefaultPower)},
		Setting{Name: "batch", Type: Type{Kind: Boolean}, Doc: "In-batch negatives: use the items of the other records in the replica's batch instead of samples."},
	),
}

// catalogRule validates the settings of a retrieval model.
func catalogRule(config map[string]any) (setting, problem string) {
	catalog, _ := config["catalog"].(map[string]any)
	negatives, _ := config["negatives"].(map[string]any)
	switch {
	case config["catalog"] == nil:
		return "", ""
	case catalog["data"] == nil && (catalog["categories"] != nil || catalog["numbers"] != nil):
		return "catalog", "item features require catalog.data; name a table with one record per item"
	case negatives["batch"] == true && len(negatives) > 1:
		return "negatives", "'batch' takes the negatives from the batch; remove 'samples' and 'power'"
	}
	if _, problem := categoryRule("categories")(catalog, nil); problem != "" {
		return "catalog.categories", problem
	}
	var decoded struct {
		Batch     int
		Negatives training.Negatives
	}
	if json.Unmarshal([]byte(syntax.EncodeJSON(config)), &decoded) != nil {
		return "", "" // Some settings come from another step.
	}
	width := decoded.Negatives.PerRecord()
	if decoded.Negatives.Batch {
		width = decoded.Batch
		if width == 1 {
			return "batch", "a batch of 1 record has no negatives; increase 'batch'"
		}
	}
	if decoded.Batch*width > maxCandidates {
		return "batch", fmt.Sprintf("%d records with %d negatives each exceed the limit of %d scores per batch; reduce 'batch', and add replicas",
			decoded.Batch, width, maxCandidates)
	}
	return "", ""
}

// The values of the setting "score", for a model with a label and for one with a catalog.
var (
	labelScores = []string{"log_loss", "accuracy", "auc", "group_auc", "rmse"}
	rankScores  = []string{"ndcg@10", "recall@10", "recall@100", "mrr"}
)

// trainModelRule is modelRule for the settings of train, whose catalog is part of the model.
func trainModelRule(config map[string]any) (setting, problem string) {
	settings, isMap := config["model"].(map[string]any)
	if !isMap || config["catalog"] == nil {
		return modelRule(config["model"])
	}
	settings["catalog"] = map[string]any{}
	defer delete(settings, "catalog")
	return modelRule(settings)
}
