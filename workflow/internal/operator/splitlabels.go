package operator

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// The types of the settings "label" and "predict" of split.
var (
	labelType = Type{
		Kind: Text,
		Or:   &Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1, AtMost: model.MaxTasks},
	}
	predictType = Type{
		Kind: Text, Choices: []string{"class", "number"},
		Or: &Type{Kind: Map, Items: new(OneOf("class", "number"))},
	}
)

// labelsRule validates a list of labels. It moves the list, and a mapping in "predict", to separate settings, so that
// the stored settings keep the types that every release accepts.
func labelsRule(config map[string]any) (setting, problem string) {
	labels, isList := config["label"].([]any)
	if isList {
		config["label"] = labels[0]
	} else {
		labels = []any{config["label"]}
	}
	if kinds, isMap := config["predict"].(map[string]any); isMap {
		delete(config, "predict")
		var numbers []any
		for _, name := range slices.Sorted(maps.Keys(kinds)) {
			switch kind := kinds[name]; {
			case !slices.Contains(labels, any(name)):
				return "predict", fmt.Sprintf("predict: %q is not listed in 'label'", name)
			case kind != "class" && kind != "number":
				return "predict", fmt.Sprintf("predict.%s cannot come from another step; write class or number", name)
			case len(labels) == 1:
				config["predict"] = kind
			case kind == "number":
				numbers = append(numbers, name)
				config["number_labels"] = numbers
			}
		}
	}
	if len(labels) == 1 {
		return "", ""
	}
	config["labels"] = labels
	for i, name := range labels {
		if slices.Contains(labels[:i], name) {
			return "label", fmt.Sprintf("label: %q is listed twice", name)
		}
	}
	for _, setting := range []string{"classes", "threshold", "stratify"} {
		if value := config[setting]; value != nil && value != false {
			return setting, fmt.Sprintf("'%s' applies to one label, but 'label' lists several; remove it", setting)
		}
	}
	return "", ""
}

// needsNoLabel reports whether the settings of a split declare that the data has no label.
func needsNoLabel(config map[string]any, _ *syntax.Node) bool {
	return config["positives"] == true || config["unlabeled"] == true
}

// unlabeledRule rejects the settings of a split that do not apply to unlabeled data.
func unlabeledRule(config map[string]any) (setting, problem string) {
	if config["unlabeled"] != true {
		return "", ""
	}
	if config["label"] != nil || config["positives"] == true {
		return "unlabeled", "'unlabeled' conflicts with 'label' and 'positives'; keep only one of them"
	}
	for _, setting := range []string{"predict", "classes", "threshold", "stratify", "downsample", "weight", "follow"} {
		if value := config[setting]; value != nil && value != false {
			return setting, fmt.Sprintf("'%s' is not supported for data without a label; remove it, or set 'label'", setting)
		}
	}
	return "", ""
}
