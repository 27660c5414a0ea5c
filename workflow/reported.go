package workflow

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// stepValue returns an output of a step as JSON, or else the value of its metric with that name.
func stepValue(step *weirv1.Step, name string) (value string, ok bool) {
	if value, ok := step.Outputs[name]; ok {
		return value, true
	}
	metric, ok := step.Metrics[name]
	if !isFinite(metric) {
		return `"NaN"`, true // as in the outputs of a command
	}
	return syntax.EncodeJSON(metric), ok
}

// valueNames returns the sorted names that stepValue knows.
func valueNames(step *weirv1.Step) []string {
	names := append(sortedKeys(step.Outputs), sortedKeys(step.Metrics)...)
	slices.Sort(names)
	return slices.Compact(names)
}

// MissingScore returns a warning if a step of a trial has succeeded without the value that "best" names, or else "".
func MissingScore(sweep *weirv1.Children, trial *weirv1.Run) string {
	step, name := scoreSource(sweep, trial)
	if step == nil {
		return ""
	}
	names := valueNames(step)
	switch {
	case slices.Contains(names, name):
		return ""
	case len(names) == 0:
		return fmt.Sprintf("'best': a finished trial has no outputs or metrics; cancel the run, and report %q with weir.report", name)
	}
	return fmt.Sprintf("'best': a finished trial has no output or metric %q; cancel the run, and use one of: %.1000s", name, operator.CommaList(names))
}
