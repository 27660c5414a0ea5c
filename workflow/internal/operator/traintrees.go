package operator

import (
	"maps"

	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var (
	treeDefaults = boost.Params{}.WithDefaults()
	fraction     = Type{Kind: Number, Range: Range{Low: 0, High: 1, HasLow: true, HasHigh: true, AboveLow: true}}
)

// treesType is the type of the setting "model.trees".
var treesType = ObjectOf(
	Setting{Name: "rounds", Default: treeDefaults.Rounds, Type: Type{Kind: Integer, Range: Between(1, boost.MaxRounds)}, Doc: "Maximum number of boosting rounds. A round adds one tree, or one per class if there are more than two."},
	Setting{Name: "learning_rate", Default: treeDefaults.LearningRate, Type: fraction, Doc: "Factor by which the values of each tree are scaled. A lower rate needs more rounds and usually generalizes better."},
	Setting{Name: "leaves", Default: treeDefaults.Leaves, Type: Type{Kind: Integer, Range: Between(2, boost.MaxLeaves)}, Doc: "Maximum number of leaves of a tree."},
	Setting{Name: "max_depth", Unlisted: true, Type: Type{Kind: Integer, Range: Between(1, boost.MaxLeaves)}, Doc: "Maximum number of splits from the root of a tree to a leaf. 'leaves' also applies. Default: no limit."},
	Setting{Name: "min_leaf_rows", Default: treeDefaults.MinLeafRows, Type: Type{Kind: Integer, Range: Between(1, 1<<31-1)}, Doc: "Minimum number of training records in a leaf."},
	Setting{Name: "feature_fraction", Default: treeDefaults.FeatureFraction, Type: fraction, Doc: "Fraction of the features that each round samples."},
	Setting{Name: "row_fraction", Default: treeDefaults.RowFraction, Type: fraction, Doc: "Fraction of the training records that each round samples."},
	Setting{Name: "l2", Default: 0, Type: Type{Kind: Number, Range: AtLeast(0)}, Doc: "L2 penalty on the values of the leaves."},
	Setting{Name: "bins", Default: treeDefaults.Bins, Type: Type{Kind: Integer, Range: Between(2, boost.MaxBins)}, Doc: "Maximum number of bins of a feature. The values of a categorical feature with many more are grouped by their mean label."},
	Setting{Name: "quantile", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "For 'loss: quantile': the quantile to predict. Default: 0.5, the median."},
	Setting{Name: "variance_power", Unlisted: true, Type: Type{Kind: Number, Range: openInterval(1, 2)}, Doc: "For 'loss: tweedie': the power of the mean to which the variance is proportional. Near 1 the loss resembles the Poisson loss, and near 2 the gamma loss. Default: 1.5."},
)

// hasTrees reports whether the settings of train declare trees. It also checks the settings as written, because config
// omits an invalid model.
func hasTrees(config map[string]any, with *syntax.Node) bool {
	model, _ := config["model"].(map[string]any)
	return model["trees"] != nil || with.Get("model").Get("trees") != nil
}

// suitsTrees reports whether a step with trees can state a setting with the given value.
func suitsTrees(name string, value any) bool {
	job := settings.Job{Settings: map[string]any{name: value}, Stated: []string{name}}
	return settings.Of(job).Allow(settings.Trees) == nil
}

// SuitsTrees reports whether a train step can keep its trees if the setting at path gets the given value.
func SuitsTrees(path []string, value any) bool {
	switch {
	case path[0] == "model" && len(path) == 1:
		model, _ := value.(map[string]any)
		return model["trees"] != nil
	case path[0] == "model" && path[1] == "loss":
		return value == boost.CrossEntropy || value == boost.MSE || value == boost.Poisson || value == boost.Tweedie || value == boost.Quantile
	case path[0] == "model":
		return path[1] == "trees" || path[1] == "monotone" || path[1] == "offset"
	}
	setting := Named("train").Settings.lookup(path[0])
	return setting == nil || suitsTrees(setting.Name, value)
}

// Defaults of a job that trains trees. One worker and one server are fastest for a small table, because the histograms
// of a step have the same size for any number of rows. Replicas and partitions do not affect the result, and only leave
// capacity for 'weir run scale'.
const (
	defaultTreePatience   = 50
	defaultTreeReplicas   = 8
	defaultTreePartitions = 2
)

// treesRule is trainRule for trees. It removes the defaults of the settings that do not apply.
func treesRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	maps.DeleteFunc(config, func(name string, _ any) bool {
		return settings.Features{settings.Trees: settings.Present}.Allow(settings.Stated(name)) != nil
	})
	if setting, problem := modelRule(config["model"]); problem != "" {
		return setting, problem
	}
	if setting, problem := trainEnvironmentRule(config); problem != "" {
		return setting, problem
	}
	if config["validation"] != nil && config["patience"] == nil {
		config["patience"] = defaultTreePatience
	}
	setDefault := func(setting string, value uint64) {
		if with.Get(setting) == nil {
			config[setting] = value
		}
	}
	setDefault("workers", 1)
	copies := uint64(1)
	if config["copies"] != nil {
		copies = syntax.ToUint64(config["copies"])
	}
	setDefault("servers", copies)
	_, workers := processRange(config["workers"])
	setDefault("replicas", max(workers, defaultTreeReplicas))
	setDefault("partitions", max(syntax.ToUint64(config["servers"]), defaultTreePartitions))
	return gangRule(config, with, syntax.ToUint64(config["replicas"]), "replicas")
}
