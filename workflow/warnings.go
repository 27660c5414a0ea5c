package workflow

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// CheckColumns reports references to columns that a table does not have. columns returns the column names of a file, or
// nil if they are unknown; the step then checks them at run time. The error is of type Problems.
func (w *Workflow) CheckColumns(columns func(file string) []string) error {
	p := syntax.NewReporter(w.document.File, w.document.Source)
	for _, step := range w.steps {
		operator.ReportUnknownColumns(p, step, w.document.root.AtPath([]string{"steps", step.Name, "with"}), columns)
	}
	return p.Err()
}

// Warnings returns the constructs that are valid but probably mistakes.
func (w *Workflow) Warnings() []Problem {
	p := syntax.NewReporter(w.document.File, w.document.Source)
	for _, f := range w.document.root.Get("inputs").FieldsOrNil() {
		if !w.document.root.Mentions("inputs." + f.Name) {
			p.Report(f.At, "input %s is never used, so its value has no effect; reference it as ${inputs.%s}", f.Name, f.Name)
		}
	}
	for _, step := range allSteps(w.document.root) {
		w.checkImage(step, p)
		operator.ReportWarnings(step, p)
	}
	visitRespelled(w.document.root, func(n *syntax.Node) { reportSpelling(n, p) })
	found, _ := p.Err().(Problems)
	return slices.Concat(found, w.credentialWarnings(), w.trainingWarnings)
}

// allSteps returns the steps of a workflow or of a step, at any depth. Each step precedes the steps that it contains.
func allSteps(parent *syntax.Node) (steps []syntax.Field) {
	for _, step := range parent.Get("steps").FieldsOrNil() {
		steps = append(append(steps, step), allSteps(step.Value)...)
	}
	return steps
}

// MaxOutlierWarnings is the maximum number of features for which outliers are reported.
const MaxOutlierWarnings = 5

// OutlierWarning describes an outlier and its effect on a split with the given value of "normalize".
func OutlierWarning(column string, o dataloader.Outlier, isLabel bool, normalize string) string {
	effect := "this outlier distorts feature scaling and predictions; correct it, or set 'normalize: robust' in the split step"
	switch {
	case isLabel:
		effect = "labels are never clipped, so this outlier distorts the model and its RMSE; correct it, or filter it out with a transform step"
	case normalize == "robust":
		effect = "'normalize: robust' clips such outliers; correct the value if it is an error, or take the logarithm of the column if it has a long tail"
	}
	return fmt.Sprintf("column %s: %s; %s", column, DescribeOutlier(o), effect)
}

// DescribeOutlier describes an outlier and the usual range of its column.
func DescribeOutlier(o dataloader.Outlier) string {
	text := func(x float32) string {
		if decimal := strconv.FormatFloat(float64(x), 'f', -1, 32); len(decimal) <= 16 {
			return decimal
		}
		return strconv.FormatFloat(float64(x), 'g', -1, 32)
	}
	if o.Low == o.High {
		return fmt.Sprintf("%s is far from the usual values, such as %s", text(o.Value), text(o.Low))
	}
	return fmt.Sprintf("%s is far outside the usual range of %s to %s", text(o.Value), text(o.Low), text(o.High))
}

// CodeWarning returns a warning that NA in a string column is read as a missing value, although it may be a code. markers
// are the table's missing value markers; the suggested fix keeps all of them except NA.
func CodeWarning(column string, markers []string) string {
	others := slices.DeleteFunc(append([]string{}, markers...), func(text string) bool { return text == model.AmbiguousMarker })
	list, _ := json.Marshal(others) // Strings always encode.
	return fmt.Sprintf(`column %s: %q is treated as a missing value; if it is a real value, `+
		`set missing_values: %s in the split, or settings={"split.missing_values": %[3]s} in Python, and replace %[2]q in numeric columns with empty fields`,
		column, model.AmbiguousMarker, list)
}
