package workflow

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/datetime/timetable"
	"github.com/weir-ml/weir/workflow/internal/expression"
)

// SkippedInBackfill returns the steps that no run of a backfill executes: those whose condition excludes run.backfill,
// and those that are skipped with them by the rules of planner.advanceWaiting.
func (w *Workflow) SkippedInBackfill() map[string]bool {
	steps, skipped := make(map[string]*weirv1.Step), make(map[string]bool)
	for _, step := range w.steps {
		steps[step.Name] = step
	}
	var isSkipped func(name string) bool
	isSkipped = func(name string) bool {
		if known, ok := skipped[name]; ok {
			return known
		}
		step := steps[name]
		lacksInput := slices.ContainsFunc(step.Needs, func(dep string) bool { return readsFrom(step, dep) && isSkipped(dep) })
		followsSkipped := len(step.After) > 0 && !slices.ContainsFunc(step.After, func(dep string) bool { return !isSkipped(dep) })
		skipped[name] = expression.IsFalseIf(step.When, timetable.BackfillReference) || (!step.OutlivesFailure && (lacksInput || followsSkipped))
		return skipped[name]
	}
	for name := range steps {
		isSkipped(name)
	}
	return skipped
}
