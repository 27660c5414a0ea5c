package workflow

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// FoldVariable is the loop variable that makes a loop a cross-validation.
const FoldVariable = "fold"

// isCrossValidation reports whether a step is a loop whose variable FoldVariable selects the fold of a split in its
// body.
func isCrossValidation(step *syntax.Node) bool {
	return step.Get("each").Get(FoldVariable) != nil && slices.ContainsFunc(step.Get("steps").FieldsOrNil(), func(f syntax.Field) bool {
		return operator.OfStep(f.Value).Splits && f.Value.Get("with").Get("fold").StringValue() == "${each."+FoldVariable+"}"
	})
}

// recordFoldMetrics makes a cross-validation record the metrics of its evaluate steps, even if no step references
// them, so that clients can summarize them.
func recordFoldMetrics(step *syntax.Node, sig *signature) {
	if !isCrossValidation(step) {
		return
	}
	for name, inner := range sig.steps {
		if op := inner.operator; op != nil && op.Scores && !op.Compares && !inner.isLoop {
			for _, output := range op.Outputs {
				if output.Kind == Number {
					addUsedOutput(sig.children, name+"."+output.Name)
				}
			}
		}
	}
}

// isFoldMetric reports whether recordFoldMetrics may have requested the outputs of a step. It requests all metrics, and
// the model determines which of them exist.
func isFoldMetric(run *weirv1.Run, step *weirv1.Step) bool {
	return hasFlowRule(run) && run.Around["each."+FoldVariable] != "" && operator.TraitsOf(step.Operator).Scores
}

// checkFolds warns about the settings of a sweep that treat a fold as if it were a hyperparameter.
func checkFolds(step syntax.Field, p *syntax.Reporter) {
	if !isCrossValidation(step.Value) {
		return
	}
	if best := step.Value.Get("best"); best != nil {
		p.Report(best.At, "'best' selects the run with the easiest fold, not the best mean over the folds; remove it, and compare the means in 'weir run show'")
	}
	if search := step.Value.Get("search"); search != nil {
		p.Report(search.At, "'search' can leave out folds, so the means of the candidates are not comparable; remove it to run every fold")
	}
}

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
