package workflow

import (
	"fmt"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// stepValue returns an output of a step as JSON, or else the last value of its metric with that name.
func stepValue(step *weirv1.Step, name string) (value string, ok bool) {
	if value, ok := step.Outputs[name]; ok {
		return value, true
	}
	metric, ok := step.Metrics[name]
	if math.IsNaN(metric) || math.IsInf(metric, 0) {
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
	found, _ := expression.References(trial.Results[sweep.Score]) // Compile has checked it.
	if len(found) != 1 || len(found[0].Path) != 3 || found[0].Path[0] != "steps" {
		return ""
	}
	step, err := findStep(trial, found[0].Path[1])
	if err != nil || step.Children != nil || step.State != weirv1.StepState_STEP_STATE_SUCCEEDED {
		return ""
	}
	name, names := found[0].Path[2], valueNames(step)
	switch {
	case slices.Contains(names, name):
		return ""
	case len(names) == 0:
		return fmt.Sprintf("'best': a finished trial has no outputs or metrics; cancel the run, and report %q with weir.report", name)
	}
	return fmt.Sprintf("'best': a finished trial has no output or metric %q; cancel the run, and use one of: %.1000s", name, operator.CommaList(names))
}
