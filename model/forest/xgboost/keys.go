package xgboost

import (
	"maps"
	"slices"
	"strings"
)

// knownKeys lists, by the key of an object, the keys that Load applies or that no prediction depends on. It omits objects
// that hold only the parameters of training, or attributes of the user.
var knownKeys = map[string]string{
	"learner":             "attributes feature_names feature_types gradient_booster learner_model_param objective",
	"learner_model_param": "base_score boost_from_average num_class num_feature num_target",
	"gradient_booster":    "gbtree model name weight_drop",
	"gbtree":              "model name",
	"model":               "cats gbtree_model_param iteration_indptr tree_info trees weight_drop",
	"gbtree_model_param":  "num_parallel_tree num_trees size_leaf_vector",
	"cats":                "enc feature_segments sorted_idx",
	"trees": `base_weights categories categories_nodes categories_segments categories_sizes default_left id leaf_child_counts
		left_children loss_changes parents right_children split_conditions split_indices split_type sum_hessian tree_param`,
	"tree_param": "num_deleted num_feature num_nodes size_leaf_vector",
}

// addUnknownKeys adds the keys in and below the value of the key parent that knownKeys lacks.
func addUnknownKeys(unknown map[string]bool, parent string, value any) {
	known, isListed := knownKeys[parent]
	if !isListed {
		return
	}
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			addUnknownKeys(unknown, parent, element)
		}
	case map[string]any:
		keys := strings.Fields(known)
		for key, child := range value {
			if !slices.Contains(keys, key) {
				unknown[key] = true
			}
			addUnknownKeys(unknown, key, child)
		}
	}
}

// unknownKeys returns the sorted keys of a learner that Load does not know.
func unknownKeys(learner any) []string {
	unknown := make(map[string]bool)
	addUnknownKeys(unknown, "learner", learner)
	return slices.Sorted(maps.Keys(unknown))
}
