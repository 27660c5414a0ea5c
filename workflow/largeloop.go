package workflow

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/cachekey"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/sweep"
	"github.com/weir-ml/weir/workflow/internal/syntax"
	"github.com/weir-ml/weir/workflow/loops"
)

// This file has the transitions and the compiler's checks for large loops (U6) and for max_failures (U7).

const (
	// If the settings of a large loop exceed maxCopiedBytes, the loop's values are removed from the settings.
	maxCopiedBytes = 4 << 10
	// numCheckedValues is how many values of a long list the body is compiled with at submission.
	numCheckedValues = 100
)

var maxFailuresSetting = Setting{
	Name: "max_failures", Type: Type{Kind: Any},
	Doc: "For a loop ('each'): how many items may fail without failing the step, as a number such as 10 or a share such as 0.5%. " +
		"One more failure stops the loop. The step's lists hold null for failed items, and ${steps.STEP.failures.count}, " +
		"and likewise indexes, each and reasons, describe them. Default: all items run, and any failure fails the step.",
}

// compileMaxFailures compiles the "max_failures" field of a step, and returns nil if there is none.
func (c *compiler) compileMaxFailures(f syntax.Field) *weirv1.FailureLimit {
	n := f.Value.Get("max_failures")
	if n == nil || n.Value == syntax.Invalid {
		return nil
	}
	value, _ := c.literal(n) // A value that is not known at submission stays a reference, which is not a limit.
	limit, err := loops.ParseLimit(strings.Trim(syntax.EncodeJSON(value), `"`))
	switch {
	case f.Value.Get("each") == nil:
		c.Report(n.At, "'max_failures' applies only to a loop, but this step has no 'each'")
	case f.Value.Get("search") != nil:
		c.Report(n.At, "'max_failures' cannot be combined with 'search'; remove it, and use 'best' to tolerate failed trials")
	case f.Value.Get("steps").Get(loops.Failures) != nil:
		c.Report(n.At, "with 'max_failures', ${steps.%s.failures} is reserved; rename the nested step 'failures'", f.Name)
	case err != nil:
		c.Report(n.At, "%v", err)
	}
	return limit
}

// failureOutput is signature.output for the names after ${steps.STEP.failures}.
func failureOutput(step string, names []string) (kind Kind, consumed int, problem string) {
	switch {
	case len(names) == 0 || !slices.Contains(loops.FailureFields(), names[0]):
		return "", 1, fmt.Sprintf("expected a field of steps.%s.failures (available: %s)", step, operator.CommaList(loops.FailureFields()))
	case names[0] == loops.FailureCount:
		return Integer, 2, ""
	}
	return List, 2, ""
}

// sampleReferents returns evenly spaced values of a long list or range, including the first and the last.
func sampleReferents(values any, at syntax.Span) (known []operator.Referent) {
	step := (sweep.Len(values) - 1) / (numCheckedValues - 1)
	for i := range int64(numCheckedValues - 1) {
		known = append(known, operator.Referent{Value: syntax.NodeOf(sweep.At(values, i*step), at)})
	}
	return append(known, operator.Referent{Value: syntax.NodeOf(sweep.At(values, sweep.Len(values)-1), at)})
}

// checkLoopSize validates the number of values of a loop without sampling, as far as it is known at submission.
func (c *compiler) checkLoopSize(f syntax.Field, each any) {
	count := max(sweep.Len(each), 1)
	for _, d := range sweep.DimensionsOf(each) {
		count = min(count, loops.MaxItems+1) * min(max(sweep.Len(d.Values), 1), loops.MaxItems+1)
	}
	switch {
	case count > loops.MaxItems:
		c.Report(f.Value.Get("each").At, "each has at least %d values; the limit for a loop is %d", count, loops.MaxItems)
	case count > sweep.MaxRuns && f.Value.Get("search") != nil:
		c.Report(f.Value.Get("each").At, "each has %d values; the limit for a loop with 'search' is %d", count, sweep.MaxRuns)
	}
}

// isLargeLoop reports whether a step with these resolved settings keeps its rows in pages. A run without a logical time
// predates large loops, even in format 6. Its loop fails at the earlier limit, as it did when the log was written. So does
// a loop that ranks by the mean over folds, which needs all its rows.
func isLargeLoop(run *weirv1.Run, children *weirv1.Children, config string) bool {
	var settings childSettings
	return children.GetLoop() && hasFlowRule(run) && run.Packs && run.LogicalTime != nil && !children.Halving && children.Search == nil &&
		json.Unmarshal([]byte(config), &settings) == nil && settings.Draws == 0 && sweep.IsLarge(syntax.DecodeOrNil(string(settings.Each))) &&
		!ranksByFolds(run, children, settings.Each)
}

// openLargeLoop returns the action that queues a large loop. If an earlier attempt had the same settings, the items
// that succeeded are kept.
func openLargeLoop(children *weirv1.Children, config string) Action {
	action := Action{Verb: StepQueued, Config: config, Pages: new(weirv1.LoopPages)}
	if loops.IsLarge(children) && children.Config == cachekey.Digest(config) {
		action.Children, action.Pages = loops.Reopen(children)
	}
	return action
}

// loopProblem returns why a large loop, or one with max_failures, must fail now, or "".
func loopProblem(children *weirv1.Children) string {
	if !loops.IsLarge(children) && children.MaxFailures == nil {
		return ""
	}
	counts := loops.Count(children)
	failed, tolerated := counts.Failed+counts.Cancelled, loops.Tolerated(children.MaxFailures, counts.Total)
	problem := fmt.Sprintf("%d of %d runs did not succeed", failed, counts.Total)
	switch {
	case children.MaxFailures != nil && failed > tolerated:
		problem += fmt.Sprintf(" (max_failures allows %d)", tolerated)
	case !loops.IsComplete(children), children.Best == "" && (failed == 0 || children.MaxFailures != nil), BestChild(children) >= 0:
		return ""
	case failed == 0:
		return fmt.Sprintf("no run has a number as its %s", children.Score)
	}
	if i := slices.IndexFunc(children.List, loops.IsFailure); i >= 0 {
		problem += ", the first: " + describeChild(children.List[i])
	}
	return problem
}

// LoopItems enumerates the values of a large loop.
type LoopItems = sweep.Items

// ItemsOf returns the values of a large loop that has no pages yet. load returns the JSON of a list in the blob store,
// given its reference.
func ItemsOf(step *weirv1.Step, load func(reference string) ([]byte, error)) (*LoopItems, error) {
	var settings childSettings
	if err := json.Unmarshal([]byte(step.Config), &settings); err != nil {
		return nil, fmt.Errorf("settings are not JSON: %w", err)
	}
	return sweep.NewItems(settings.Each, load)
}

// ChangeLoop applies the leader's change to an active large loop. The caller must call Proceed afterward.
func ChangeLoop(run *weirv1.Run, step *weirv1.Step, change *weirv1.LoopChange, now time.Time) error {
	children := step.Children
	if change.Problem != "" {
		return FailStep(run, step.Name, &weirv1.Failure{Step: step.Name, Attempt: step.Attempt, Message: change.Problem}, now)
	}
	if change.Joined && loops.IsStored(children) && !loops.IsComplete(children) {
		return errors.New("some items have not finished")
	}
	if err := loops.Apply(children, change); err != nil {
		return err
	}
	// Remove the values from large settings, which are parsed for every child run. The pages now hold the values.
	var settings childSettings
	if len(step.Config) > maxCopiedBytes && json.Unmarshal([]byte(step.Config), &settings) == nil && settings.Each != nil {
		settings.Each = nil
		step.Config = syntax.EncodeJSON(settings)
	}
	if change.Joined {
		return SucceedStep(run, step.Name, change.Outputs, now)
	}
	return nil
}

// isGrid reports whether the values of a loop are the combinations of named variables.
func isGrid(children *weirv1.Children, settings childSettings) bool {
	if loops.IsLarge(children) {
		return children.Pages.Grid
	}
	return sweep.DimensionsOf(syntax.DecodeOrNil(string(settings.Each))) != nil
}

// joinedOutput returns an output of a loop that covers all its items.
func joinedOutput(step *weirv1.Step, output string) (string, error) {
	if !loops.IsLarge(step.Children) {
		return loops.Join(step.Children, output), nil
	}
	if value, ok := step.Outputs[output]; ok {
		return value, nil
	}
	return "", fmt.Errorf("step %s did not record its output %s; rerun the step", step.Name, output)
}

// toleratedFailures returns the loops of a run that have succeeded although some of their items failed.
func toleratedFailures(run *weirv1.Run) (steps []string) {
	for _, step := range run.Steps {
		counts := loops.Count(step.Children)
		if step.State == weirv1.StepState_STEP_STATE_SUCCEEDED && step.Children.GetMaxFailures() != nil && counts.Succeeded < counts.Total {
			steps = append(steps, step.Name)
		}
	}
	return steps
}
