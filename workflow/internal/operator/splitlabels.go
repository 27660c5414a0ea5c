package operator

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// The types of the settings "label" and "predict" of split.
var (
	labelType = Type{
		Kind: Text, OrSince: edition.SeveralLabels,
		Or: &Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1, AtMost: model.MaxTasks},
	}
	predictType = Type{
		Kind: Text, Choices: []string{"class", "number"}, OrSince: edition.SeveralLabels,
		Or: &Type{Kind: Map, Items: new(OneOf("class", "number"))},
	}
)

// labelsRule validates a list of labels. It moves the list, and a mapping in "predict", to settings of their own, so that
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
	for _, setting := range []string{"classes", "threshold", "stratify", "downsample"} {
		if value := config[setting]; value != nil && value != false {
			return setting, fmt.Sprintf("'%s' applies to one label, but 'label' lists several; remove it", setting)
		}
	}
	return "", ""
}
