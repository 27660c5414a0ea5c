package workflow

import (
	"strings"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// markUnlabeled sets "unlabeled: true" in each split that has raw text and no label.
func markUnlabeled(section *syntax.Node) *syntax.Node {
	for _, f := range section.Fields {
		with := f.Value.Get("with")
		if operator.OfStep(f.Value).Splits && with.Get("text") != nil &&
			with.Get("label") == nil && with.Get("positives") == nil && with.Get("unlabeled") == nil {
			section = withSetting(section, f, "unlabeled", syntax.Node{Form: syntax.FormBoolean, Value: true, Text: "true"})
		}
	}
	return section
}

// checkUnlabeled reports the steps of a section that need predictions from a model that is trained without a label. Tasks
// check the models that come from elsewhere.
func checkUnlabeled(section *syntax.Node, p *syntax.Reporter) {
	trainsUnlabeled := func(step *syntax.Node) bool {
		split := sourceOf(section, step, "data")
		unlabeled := split.Get("with").Get("unlabeled")
		return unlabeled != nil && unlabeled.Text == "true" && operator.OfStep(split).Splits && operator.OfStep(step).BuiltInLoop()
	}
	for _, f := range section.Fields {
		with := f.Value.Get("with")
		source := sourceOf(section, f.Value, "model")
		if operator.OfStep(source).Exports {
			source = sourceOf(section, source, "model")
		}
		if operator.OfStep(f.Value).Predicts && trainsUnlabeled(source) {
			p.Report(with.Get("model").At, "model: %v", model.ErrNoPredictions)
		}
	}
}

// sourceOf returns the step of a section whose output a setting of step references, or nil.
func sourceOf(section, step *syntax.Node, setting string) *syntax.Node {
	reference, ok := strings.CutPrefix(step.Get("with").Get(setting).StringValue(), "${steps.")
	if !ok {
		return nil
	}
	name, _, _ := strings.Cut(reference, ".")
	return section.Get(name)
}
