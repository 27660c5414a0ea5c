package workflow

import (
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/sweep"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// This file has cross-validation. A candidate is a combination of the other loop variables, with one run for each fold.

// FoldVariable is the loop variable that makes a loop a cross-validation.
const FoldVariable = "fold"

// foldMeansFormat is the log format of rules.Chains. Earlier runs rank each fold by itself.
const foldMeansFormat = 12

// foldOfSplit returns the setting "fold" of the first split in the body of a loop that takes it from a loop variable, or nil.
func foldOfSplit(step *syntax.Node) *syntax.Node {
	for _, f := range step.Get("steps").FieldsOrNil() {
		fold := f.Value.Get("with").Get("fold")
		if operator.OfStep(f.Value).Splits && strings.HasPrefix(fold.StringValue(), "${each") {
			return fold
		}
	}
	return nil
}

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

// checkFolds reports a loop that would repeat one fold, or treat a fold as a hyperparameter.
func checkFolds(step syntax.Field, p *syntax.Reporter) {
	search, fold := step.Value.Get("search"), foldOfSplit(step.Value)
	variable := step.Value.Get("each").Get(FoldVariable)
	if search != nil && variable != nil {
		p.Report(search.At, "'search' can leave out folds, so the means of the candidates are not comparable; remove it to run every fold")
	}
	hasFolds := func(f syntax.Field) bool {
		return operator.OfStep(f.Value).Splits && f.Value.Get("with").Get("folds") != nil
	}
	if variable != nil && fold == nil && slices.ContainsFunc(step.Value.Get("steps").FieldsOrNil(), hasFolds) {
		p.Report(variable.At, "every run would get the same fold; write 'fold: ${each.%s}' in the split step", FoldVariable)
	}
	if fold != nil && step.Value.Get("best") != nil && step.Value.Get("each") != nil && fold.StringValue() != "${each."+FoldVariable+"}" {
		p.Report(fold.At, "'best' would select the easiest fold; to rank by the mean over the folds, name this loop variable %q", FoldVariable)
	}
}

// ranksByFolds reports whether a loop selects the candidate with the best mean. each is its resolved setting.
func ranksByFolds(run *weirv1.Run, children *weirv1.Children, each json.RawMessage) bool {
	if run.GetLogFormat() < foldMeansFormat || children.Best == "" {
		return false
	}
	values := syntax.DecodeOrNil(string(each))
	if list, _ := values.([]any); len(list) > 0 {
		first, _ := list[0].(map[string]any)
		return first[FoldVariable] != nil
	}
	for _, d := range sweep.DimensionsOf(values) {
		if d.Name == FoldVariable {
			return true
		}
	}
	return false
}

// CandidateOf returns the loop values of a run without its fold, as JSON. ok is false if it has no fold.
func CandidateOf(row *weirv1.Child) (each string, ok bool) {
	var values map[string]json.RawMessage
	if json.Unmarshal([]byte(row.GetEach()), &values) != nil || values[FoldVariable] == nil {
		return "", false
	}
	delete(values, FoldVariable)
	others, _ := json.Marshal(values) // They were just decoded.
	return string(others), true
}

// numberCandidates sets Child.candidate in the rows of a loop.
func numberCandidates(rows []*weirv1.Child) {
	numbers := make(map[string]uint32)
	for _, row := range rows {
		each, ok := CandidateOf(row)
		if !ok {
			continue
		}
		if numbers[each] == 0 {
			numbers[each] = uint32(len(numbers) + 1)
		}
		row.Candidate = numbers[each]
	}
}

// FoldsOf returns the runs that are ranked together with a row, which is among them. Without folds, that is the row alone.
func FoldsOf(children *weirv1.Children, row *weirv1.Child) (folds []*weirv1.Child) {
	if row.Candidate == 0 {
		return []*weirv1.Child{row}
	}
	for _, other := range children.List {
		if other.Candidate == row.Candidate {
			folds = append(folds, other)
		}
	}
	return folds
}

// meanOver returns the mean of a value over some runs. ok is false unless all of them have the value.
func meanOver(folds []*weirv1.Child, valueOf func(*weirv1.Child) (float64, bool)) (mean float64, ok bool) {
	sum := 0.0
	for _, row := range folds {
		value, ok := valueOf(row)
		if !ok {
			return 0, false
		}
		sum += value
	}
	return sum / float64(len(folds)), true
}

// CandidateOutput returns an output of a row as JSON, or "". In a cross-validation with "best", a number is the mean over
// the folds of the row's candidate.
func CandidateOutput(children *weirv1.Children, row *weirv1.Child, name string) string {
	if _, err := strconv.ParseFloat(row.Outputs[name], 64); err != nil || row.Candidate == 0 {
		return row.Outputs[name]
	}
	mean, ok := meanOver(FoldsOf(children, row), func(fold *weirv1.Child) (float64, bool) {
		value, err := strconv.ParseFloat(fold.Outputs[name], 64)
		return value, err == nil
	})
	if !ok {
		return ""
	}
	if isCount(name[strings.LastIndexByte(name, '.')+1:]) {
		mean = math.Round(mean)
	}
	return syntax.EncodeJSON(mean)
}

// isCount reports whether a built-in operator declares an integer output of this name.
func isCount(name string) bool {
	return slices.ContainsFunc(Operators(), func(op Operator) bool {
		kind, _ := op.OutputKind(name)
		return kind == Integer
	})
}
