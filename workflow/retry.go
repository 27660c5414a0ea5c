package workflow

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/cachekey"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/loops"
)

// Retry reopens a run that has ended. It resets the steps that failed or were cancelled, the steps in names, and all
// steps that depend on those. Other steps keep their results.
//
// submitted holds the steps as they were submitted, so that a retried step resolves its references again and gets all
// its attempts. The step keeps its attempt counter, which fences off late reports from old processes, and its
// checkpoint, from which a training job resumes. The caller must call Proceed afterward.
func Retry(run *weirv1.Run, submitted []*weirv1.Step, names ...string) error {
	if !RunEnded(run.State) {
		return fmt.Errorf("run %d is %s: only a finished run can be retried", run.Number, runStateName(run.State))
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
	for _, name := range names {
		if _, err := findStep(run, name); err != nil {
			return err
		}
	}
	var tolerant []string // In a successful run, only the items whose failure was tolerated are left to retry.
	if run.State == weirv1.RunState_RUN_STATE_SUCCEEDED && len(names) == 0 {
		tolerant = toleratedFailures(run)
	}
	// The steps after a loop that tolerated failures are repeated with other values, but the loop itself keeps its
	// successful items.
	names = withApprovals(run.Steps, slices.Concat(tolerant, names))[len(tolerant):]
	steps, retried, err := resetSteps(run, submitted, names, tolerant)
	if err != nil {
		return err
	}
	if len(retried) == 0 {
		return fmt.Errorf("run %d succeeded; specify the step to retry from", run.Number)
	}
	run.Pruned = ""
	if len(names) > 0 {
		run.Replays = "" // The steps may differ from the original's now.
	}
	run.Steps = steps
	run.State = weirv1.RunState_RUN_STATE_RUNNING
	run.Failure = nil
	run.EndedAt = nil
	run.Cancelling = false
	run.Outputs = nil
	run.DeadlineMissed = false
	return nil
}

// resetSteps returns the steps of a run with some of them replaced by their submitted form: those in names, those in tolerant,
// those that ended badly, and their dependents. retried has their names.
func resetSteps(run *weirv1.Run, submitted []*weirv1.Step, names, tolerant []string) (steps []*weirv1.Step, retried map[string]bool, err error) {
	retried = make(map[string]bool)
	steps = slices.Clone(run.Steps)
	for i, step := range steps { // The steps are in topological order.
		endedBadly := step.State == weirv1.StepState_STEP_STATE_FAILED || step.State == weirv1.StepState_STEP_STATE_CANCELLED
		failed := endedBadly || slices.Contains(tolerant, step.Name)
		if !failed && !slices.Contains(names, step.Name) && !slices.ContainsFunc(step.Needs, func(dep string) bool { return retried[dep] }) {
			continue
		}
		idx := slices.IndexFunc(submitted, func(s *weirv1.Step) bool { return s.GetName() == step.Name })
		if idx < 0 {
			return nil, nil, fmt.Errorf("run %d was submitted without a step %q", run.Number, step.Name)
		}
		retried[step.Name] = true
		next := proto.CloneOf(submitted[idx])
		next.Attempt, next.Preemptions = step.Attempt, step.Preemptions
		next.MaxAttempts += step.Attempt
		next.Tasks = step.Tasks
		next.Assignment = step.Assignment
		next.Checkpoint = step.Checkpoint
		// The stream's segments were checked against the step's data. If the step has a checkpoint, the state machine
		// drops the segments when that data changes.
		if step.Stream != nil && (step.Checkpoint != nil || !slices.ContainsFunc(step.Needs, func(dep string) bool { return retried[dep] })) {
			next.Stream = proto.CloneOf(step.Stream)
		}
		if step.Checkpoint != nil { // Its result will also depend on the software that computed the checkpoint.
			next.Software = step.Software
			next.WorkingCopies = step.WorkingCopies
		}
		if failed && !slices.Contains(names, step.Name) && next.Children != nil {
			next.Children.List, next.Children.Config = step.Children.GetList(), step.Children.GetConfig()
			next.Children.Pages = step.Children.GetPages()
			next.SkippedApproval = step.SkippedApproval
			next.NotExact = step.NotExact
			if next.Children.Search != nil {
				next.Children.Search.History = step.Children.GetSearch().GetHistory()
			}
		}
		steps[i] = next
	}
	return steps, retried, nil
}

// Awaited reports whether the settings of a waiting step reference the given output of a step.
func Awaited(run *weirv1.Run, step, output string) bool {
	return slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool {
		if s.State != weirv1.StepState_STEP_STATE_WAITING {
			return false
		}
		found, _ := expression.References(s.Config) // The compiler has rejected malformed references.
		return slices.ContainsFunc(found, func(r expression.Reference) bool { return slices.Equal(r.Path, []string{"steps", step, output}) })
	})
}

// Changed returns the steps that would behave differently in a run with another workflow, other inputs or other file
// contents. It does not include their dependents. oldFiles and newFiles are the input files of the two runs.
func Changed(before, after *Workflow, oldFiles, newFiles []*weirv1.InputFile) []string {
	oldValues, newValues := before.Values(), after.Values()
	oldByPath := cachekey.ByPath(oldFiles)
	newByPath := cachekey.ByPath(newFiles)
	filesChanged := func(text string, inputs map[string]string) bool {
		return cachekey.FilesChanged(text, oldByPath, newByPath) || cachekey.TreeChanged(text, inputs, oldByPath, newByPath)
	}
	readsChangedInput := func(step *weirv1.Step) bool {
		for name, value := range newValues { // Only steps with child runs still have references to inputs.
			if strings.Contains(step.Config, "${inputs."+name+"}") && (oldValues[name] != value || filesChanged(value, nil)) {
				return true
			}
		}
		return conditionInputsChanged(step.When, oldValues, newValues)
	}
	isRedefined := func(step *weirv1.Step) bool {
		at := slices.IndexFunc(before.steps, func(s *weirv1.Step) bool { return s.Name == step.Name })
		return at < 0 || !proto.Equal(before.steps[at], step) || (step.Children != nil && !sameBody(before, after, step.Name))
	}
	readsChangedDirectory := after.readersOfChangedDirectories(oldByPath, newByPath)
	var changed []string
	for _, step := range after.steps {
		hasOtherData := readsChangedInput(step) || filesChanged(step.Config, newValues) || readsChangedDirectory[step.Name]
		if before.Seed != after.Seed || isRedefined(step) || hasOtherData {
			changed = append(changed, step.Name)
		}
	}
	return changed
}

// operationalFields are the fields of a step that affect how it is run, but not what it computes.
var operationalFields = []string{"resources", "where", "timeout", "retries", "restarts", "grace", "preemptible", "cache"}

// ChangesWork reports whether a setting, named as for WriteSettings, affects what a step computes.
func ChangesWork(setting string) bool {
	_, name, _ := strings.Cut(setting, ".")
	first, _, _ := strings.Cut(name, ".")
	return !slices.Contains(operationalFields, first)
}

// sameBody reports whether the child runs of a step are defined identically in two workflows. It compares the sources,
// because the compiled step does not contain its body.
func sameBody(before, after *Workflow, step string) bool {
	return maps.Equal(before.sources, after.sources) &&
		stepWithoutAliases(before.document.root.Get("steps").Get(step)).Equal(stepWithoutAliases(after.document.root.Get("steps").Get(step)))
}

// conditionInputsChanged reports whether a condition references an input whose value has changed.
func conditionInputsChanged(condition string, before, after map[string]string) bool {
	if condition == "" {
		return false
	}
	found, _, err := expression.ConditionReferences(condition, func(path []string) int { return len(path) })
	return err != nil || slices.ContainsFunc(found, func(r expression.ConditionReference) bool {
		return r.Path[0] == "inputs" && before[r.Path[1]] != after[r.Path[1]]
	})
}

// TakeOver completes the steps of a new run with the outputs of an earlier run, from. It excludes the steps in changed,
// the steps that did not succeed in the earlier run, approvals, and the dependents of all these steps.
func TakeOver(run, from *weirv1.Run, changed []string) {
	rerun := make(map[string]bool)
	for i, step := range run.Steps { // The steps are in topological order.
		prev, err := findStep(from, step.Name)
		if err != nil || prev.State != weirv1.StepState_STEP_STATE_SUCCEEDED || slices.Contains(changed, step.Name) || step.NeedsApproval ||
			HadChangingInput(prev) || slices.ContainsFunc(step.Needs, func(needed string) bool { return rerun[needed] }) {
			rerun[step.Name] = true
			continue
		}
		run.Steps[i] = reusedStep(from, prev, step)
	}
}

// reusedStep returns step, completed with the result that it had in the earlier run.
func reusedStep(from *weirv1.Run, before, step *weirv1.Step) *weirv1.Step {
	return &weirv1.Step{
		Name: step.Name, Operator: step.Operator, Config: before.Config, Needs: step.Needs, When: step.When, After: step.After, Reads: step.Reads,
		Groups: step.Groups, State: before.State, MaxAttempts: step.MaxAttempts, Outputs: before.Outputs, Children: before.Children,
		Approval: before.Approval, NeedsApproval: step.NeedsApproval, SkippedApproval: before.SkippedApproval,
		Python: step.Python, Image: step.Image, Software: before.Software, Stream: before.Stream, NotExact: before.NotExact, Metrics: before.Metrics,
		EndedAt: before.EndedAt, ReusedFrom: cmp.Or(before.ReusedFrom, fmt.Sprintf("%d/%s", from.Number, step.Name)), WorkingCopies: before.WorkingCopies,
	}
}

// Reproduce prepares a new run to recompute the results of an earlier run, from. Steps with side effects, such as export
// and deploy, are not repeated but take their earlier outputs. So does the split of a stream, whose recorded segments are
// replayed.
func Reproduce(run, from *weirv1.Run) {
	defer renewApprovals(run, slices.Clone(run.Steps))
	for i, step := range run.Steps {
		before, err := findStep(from, step.Name)
		succeeded := err == nil && before.State == weirv1.StepState_STEP_STATE_SUCCEEDED
		if succeeded && (TraitsOf(step.Operator).SideEffects || writesBucket(before) || follows(before)) {
			run.Steps[i] = reusedStep(from, before, step)
		} else if before.GetStream() != nil {
			step.Stream = replayOf(before.Stream)
		}
	}
}

// OnlyMissing reports whether a run has failed solely because of the given child run of a step.
func OnlyMissing(parent *weirv1.Run, step, child string) bool {
	if parent.State != weirv1.RunState_RUN_STATE_FAILED {
		return false
	}
	for _, s := range parent.Steps {
		if (s.State == weirv1.StepState_STEP_STATE_FAILED && s.Name != step) || (s.Name == step && loops.IsLarge(s.Children)) {
			return false
		}
		for _, row := range s.GetChildren().GetList() {
			if s.Name == step && row.State != weirv1.RunState_RUN_STATE_SUCCEEDED && row.RunId != child && !row.Pruned {
				return false
			}
		}
	}
	return true
}
