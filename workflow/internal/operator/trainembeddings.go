package operator

import (
	"maps"
	"slices"
)

var embeddingsSetting = Setting{
	Name: "embeddings", Optional: true,
	Doc: "For a custom model: settings of single embeddings, by their names in the module. " +
		"The name of a submodule applies to all embeddings in it. See docs/guides/embeddings.md.",
	Type: Type{Kind: Map, AtMost: 1024, Items: new(ObjectOf(
		Setting{Name: "optimizer", Type: ownOptimizerType(), Doc: "Optimizer for the rows of this embedding. It follows the learning rate schedule of the default. Default: the optimizer of 'table', or else that of the other parameters."},
		Setting{Name: "from", Type: Type{Kind: File, Table: true}, Doc: "Table of values and their vectors from which the rows start, such as the output of a predict step. These rows need no admission and never expire. In a warm start, the earlier model's rows take precedence."},
		Setting{Name: "value", Type: Type{Kind: Text}, Doc: "Column of 'from' that holds the categorical values. Default: the column that the embedding reads in the training data."},
		Setting{Name: "vector", Type: Type{Kind: Text}, Doc: "Column of 'from' that holds each vector as a list, or a pattern such as dim_* for one column per element. Default: the column 'embedding' or 'output', or else all other columns."},
	))},
}

// ownOptimizerType returns the type of an embedding's optimizer, which has no schedule.
func ownOptimizerType() Type {
	t := optimizerOf(rowOptimizers...)
	t.Settings = slices.DeleteFunc(t.Settings, func(s Setting) bool { return s.Name == "schedule" })
	t.Hints = map[string]string{"schedule": "set it in table.optimizer, whose schedule all embeddings follow"}
	return t
}

// embeddingsRule validates the settings of single embeddings, and fills in the defaults of their optimizers.
func embeddingsRule(config any) (setting, problem string) {
	all, _ := config.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		embedding, _ := all[name].(map[string]any)
		if embedding["from"] == nil && (embedding["value"] != nil || embedding["vector"] != nil) {
			return "embeddings." + name, "'value' and 'vector' name columns of a table; set 'from' to that table"
		}
		if optimizer, ok := embedding["optimizer"].(map[string]any); ok {
			if setting, problem := optimizerRule(optimizer); problem != "" {
				return "embeddings." + name + "." + setting, problem
			}
		}
	}
	return "", ""
}
