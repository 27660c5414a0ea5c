package explain

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
)

const (
	// maxInspectedChildren bounds the runs that ChildWarnings loads, and maxChildWarnings the warnings that it lists.
	maxInspectedChildren = 100
	maxChildWarnings     = 3
)

// Loader returns a run by its id, or nil if the run is unavailable.
type Loader func(id string) *weirv1.Run

// ChildWarnings reports what the steps of a run do not show about its descendants: failures that their loops tolerated,
// steps behind a skipped nested approval, and retries after the run had used their results.
func ChildWarnings(run *weirv1.Run, load Loader) []string {
	i := childInspector{load: load}
	for _, step := range run.GetSteps() {
		i.visit(run, step, step)
	}
	if len(i.warnings) > maxChildWarnings {
		return append(i.warnings[:maxChildWarnings], "more child runs are affected")
	}
	return i.warnings
}

type childInspector struct {
	load     Loader
	loaded   int
	warnings []string
}

// visit inspects the child runs of step. top is a step of root, and step is either top itself or nested in it.
func (i *childInspector) visit(root *weirv1.Run, top, step *weirv1.Step) {
	if step.State != weirv1.StepState_STEP_STATE_SUCCEEDED {
		return
	}
	nested := true // The items of a loop share a body, so one item shows whether the others can have loops.
	for _, row := range step.Children.GetList() {
		if i.loaded == maxInspectedChildren || len(i.warnings) > maxChildWarnings {
			return
		}
		if row.RunId == "" || row.Pruned || (!nested && !loops.IsFailure(row)) {
			continue
		}
		i.loaded++
		child := i.load(row.RunId)
		if child == nil {
			continue
		}
		nested = slices.ContainsFunc(child.Steps, func(s *weirv1.Step) bool { return s.Children != nil })
		if endsAfter(child, step) {
			i.warnings = append(i.warnings, staleResult(root, top, child))
			continue
		}
		if warning := nestedApprovalWarning(child); warning != "" {
			i.warnings = append(i.warnings, fmt.Sprintf("in step %s, %s", top.Name, warning))
		}
		for _, inner := range child.Steps {
			counts := loops.Count(inner.Children)
			if inner.State == weirv1.StepState_STEP_STATE_SUCCEEDED && inner.Children.GetMaxFailures() != nil && counts.Succeeded < counts.Total {
				i.warnings = append(i.warnings, fmt.Sprintf("in step %s, %d of %d items failed; list them with 'weir run items %d --step %s --failed'",
					top.Name, counts.Total-counts.Succeeded, counts.Total, child.Number, inner.Name))
			}
			i.visit(root, top, inner)
		}
	}
}

// StaleParent warns if a child run was retried after its step in the parent run had succeeded. Such a step keeps its
// results, because later steps have used them.
func StaleParent(run *weirv1.Run, load Loader) string {
	slot := strings.Split(run.GetParent(), "/")
	if len(slot) != 3 {
		return ""
	}
	parent := load(slot[0])
	step := proc.FindStep(parent, slot[1])
	index, _ := strconv.Atoi(slot[2]) // Only the row of a pruned trial matters, which may stop after its step.
	hasResults := step.GetState() == weirv1.StepState_STEP_STATE_SUCCEEDED && step.Children != nil
	if !hasResults || loops.Row(step.Children, index).GetPruned() || !endsAfter(run, step) {
		return ""
	}
	return staleResult(parent, step, run)
}

// endsAfter reports whether a child run is still active after its step has ended, or has ended later.
func endsAfter(child *weirv1.Run, step *weirv1.Step) bool {
	return child.EndedAt == nil || child.EndedAt.AsTime().After(step.EndedAt.AsTime())
}

func staleResult(run *weirv1.Run, step *weirv1.Step, child *weirv1.Run) string {
	return fmt.Sprintf("the results of run %d do not include the retry of child run %d, because step %s had already succeeded; "+
		"to update them, rerun the whole step with 'weir run retry %[1]d --step %[3]s'", run.Number, child.Number, step.Name)
}

// SubmittedCode returns a note that a retried run ignores later edits of its code, or "" if it will run no user code.
func SubmittedCode(run *weirv1.Run) string {
	willRunCode := func(step *weirv1.Step) bool {
		_, runsCode := workflow.CodeOf(step)
		return !workflow.StepEnded(step.State) && (runsCode || step.Children != nil)
	}
	if len(run.GetCode()) == 0 || workflow.IsJob(run) || !slices.ContainsFunc(run.Steps, willRunCode) {
		return ""
	}
	const note = "a retry uses the code as it was submitted; to run edited code, "
	if run.Parent != "" {
		return note + "submit the workflow again"
	}
	return fmt.Sprintf(note+"use 'weir submit FILE --from-run %d'", run.Number)
}

// hasNoScore reports whether a loop has no best trial although no trial has failed.
func hasNoScore(children *weirv1.Children) bool {
	counts, pruned := loops.Count(children), 0
	for _, row := range children.GetList() {
		if row.Pruned {
			pruned++
		}
	}
	return children.GetBest() != "" && counts.Total > 0 && counts.Succeeded+pruned == counts.Total && workflow.BestChild(children) < 0
}

// maxNamedSteps is how many skipped steps a warning names.
const maxNamedSteps = 5

// nestedApprovalWarning reports the steps that a run skipped because an approval in a child run was skipped, or returns
// "". Such a run succeeds, and before log format 7 the same workflow ran these steps.
func nestedApprovalWarning(run *weirv1.Run) string {
	for _, gate := range run.GetSteps() {
		if !gate.SkippedApproval || gate.State != weirv1.StepState_STEP_STATE_SUCCEEDED {
			continue
		}
		names := skippedAfter(run, gate)
		if len(names) == 0 {
			continue
		}
		if len(names) > maxNamedSteps {
			names = append(names[:maxNamedSteps], "…")
		}
		return fmt.Sprintf("run %d skipped %s, because an approval inside step %s was skipped; to run what follows %[3]s, "+
			"remove the approval's condition, or move the approval to a step that only the guarded steps depend on",
			run.Number, strings.Join(names, ", "), gate.Name)
	}
	return ""
}

// skippedAfter returns the skipped steps that depend on gate, directly or not. Failure handlers need no approval, so they
// do not count. The steps of a run are in topological order.
func skippedAfter(run *weirv1.Run, gate *weirv1.Step) (names []string) {
	isBlocked := func(name string) bool { return name == gate.Name || slices.Contains(names, name) }
	for _, step := range run.Steps {
		if step.State == weirv1.StepState_STEP_STATE_SKIPPED && !step.OutlivesFailure && slices.ContainsFunc(step.Needs, isBlocked) {
			names = append(names, step.Name)
		}
	}
	return names
}

// skippedStepsWarning is nestedApprovalWarning as a further sentence, with the command that updates the run's schedule.
func (f Facts) skippedStepsWarning() string {
	warning := nestedApprovalWarning(f.Run)
	if warning == "" {
		return ""
	}
	if f.Run.Schedule != "" {
		warning += "; then update the schedule with 'weir schedule add FILE', and repeat its intervals with a backfill and --rerun"
	}
	return ". " + capitalize(warning)
}
