package workflow

import (
	"slices"
	"strings"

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
		checkBest(step, p)
		operator.ReportWarnings(step, p)
	}
	w.checkHandlers(p)
	checkSpelling(w.document.root, p)
	found, _ := p.Err().(Problems)
	return found
}

// checkBest warns if the "best" of a loop would select the worst run.
func checkBest(step syntax.Field, p *syntax.Reporter) {
	best := step.Value.Get("best")
	if best == nil {
		return
	}
	order, output, _ := strings.Cut(best.Text, " ")
	metric := output[strings.LastIndex(output, ".")+1:]
	if inner := step.Value.Get("steps").Get(strings.TrimSuffix(output, ".score")); metric == "score" && operator.OfStep(inner).BuiltInLoop() {
		metric = scoreOf(inner.Get("with"))
	}
	switch {
	case order == highest && slices.Contains([]string{"log_loss", "rmse", "loss", "calibration_error"}, metric):
		p.Report(best.At, "'best' would select the worst run, because lower %s is better; write 'best: %s %s'", metric, lowest, output)
	case order == lowest && slices.Contains([]string{"accuracy", "auc", "group_auc"}, metric):
		p.Report(best.At, "'best' would select the worst run, because higher %s is better; write 'best: %s %s'", metric, highest, output)
	}
}

// scoreOf returns the metric behind the output "score" of a train step, as far as its settings determine it.
func scoreOf(training *syntax.Node) string {
	if score := training.Get("score"); score != nil {
		return score.Text
	}
	if loss := training.Get("model").Get("loss"); loss != nil && model.LossNamed(loss.Text).RanksOnly() {
		return "auc"
	}
	return "log_loss" // or rmse; lower is better for both
}

// allSteps returns the steps of a workflow or of a step, at any depth, each before those that it contains.
func allSteps(parent *syntax.Node) (steps []syntax.Field) {
	for _, step := range parent.Get("steps").FieldsOrNil() {
		steps = append(append(steps, step), allSteps(step.Value)...)
	}
	return steps
}
