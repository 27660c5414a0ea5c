package workflow

import (
	"slices"

	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// keepMissingForTrees sets "missing: keep" in each split that lacks the setting and is used to train only trees.
// Otherwise the split would reject records that trees can use.
func keepMissingForTrees(section *syntax.Node) *syntax.Node {
	steps := allSteps(&syntax.Node{Fields: []syntax.Field{{Name: "steps", Value: section}}})
	for _, f := range section.Fields {
		with := f.Value.Get("with")
		if operator.OfStep(f.Value).Splits && with.FieldsOrNil() != nil && with.Get("missing") == nil && with.Get("missing_indicator") == nil &&
			trainsOnlyTrees(steps, "${steps."+f.Name+".train}", "${steps."+f.Name+".all}") {
			section = withSetting(section, f, "missing", syntax.Node{Form: syntax.FormString, Value: "keep", Text: "keep"})
		}
	}
	return section
}

// withSetting returns a copy of section in which step has one more setting, which is not in the workflow file.
func withSetting(section *syntax.Node, step syntax.Field, name string, scalar syntax.Node) *syntax.Node {
	with := *step.Value.Get("with")
	scalar.At, scalar.Size, scalar.Offset = with.At, 1, -1
	with.Fields = append(slices.Clip(with.Fields), syntax.Field{Name: name, At: with.At, Value: &scalar})
	return section.WithField(step.Name, step.Value.WithField("with", &with))
}

// trainsOnlyTrees reports whether some steps train on the referenced data, and all of them train trees.
func trainsOnlyTrees(steps []syntax.Field, data ...string) (found bool) {
	for _, f := range steps {
		if with := f.Value.Get("with"); operator.OfStep(f.Value).BuiltInLoop() && slices.Contains(data, with.Get("data").StringValue()) {
			found = with.Get("model").Get("trees") != nil
			if !found {
				return false
			}
		}
	}
	return found
}

// markPositives sets "positives: true" in each split that has no label and trains a model with a catalog. In any other
// split, a missing label is a mistake.
func markPositives(section *syntax.Node) *syntax.Node {
	steps := allSteps(&syntax.Node{Fields: []syntax.Field{{Name: "steps", Value: section}}})
	for _, f := range section.Fields {
		with := f.Value.Get("with")
		hasCatalog := func(step syntax.Field) bool {
			settings := step.Value.Get("with")
			return settings.Get("catalog") != nil && settings.Get("data").StringValue() == "${steps."+f.Name+".train}"
		}
		if operator.OfStep(f.Value).Splits && with.FieldsOrNil() != nil && with.Get("label") == nil && with.Get("positives") == nil &&
			slices.ContainsFunc(steps, hasCatalog) {
			section = withSetting(section, f, "positives", syntax.Node{Form: syntax.FormBoolean, Value: true, Text: "true"})
		}
	}
	return section
}
