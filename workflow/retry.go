package workflow

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Retry lets a run go on that has ended: every step that failed or was cancelled is tried again, and what succeeded stays.
// Steps that are named are tried again in any case, and so are all that depend on them.
//
// submitted are the steps of the run as they were submitted: a step that is tried again resolves its references anew and
// has all its tries. It keeps the count of its attempts, so that what an old process still says is never taken for new, and
// its checkpoint, so that a training can go on from there. Proceed must follow.
func Retry(run *weirv1.Run, submitted []*weirv1.Step, names ...string) error {
	if !RunEnded(run.State) {
		return fmt.Errorf("run %d is %s: only a finished run can be retried", run.Number, runStateName(run.State))
	}
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
	for _, name := range names {
		if _, err := find(run, name); err != nil {
			return err
		}
	}
	again := make(map[string]bool)
	steps := slices.Clone(run.Steps)
	for i, step := range steps { // each stands behind those that it needs
		failed := step.State == weirv1.StepState_STEP_STATE_FAILED || step.State == weirv1.StepState_STEP_STATE_CANCELLED
		if !failed && !slices.Contains(names, step.Name) && !slices.ContainsFunc(step.Needs, func(needed string) bool { return again[needed] }) {
			continue
		}
		at := slices.IndexFunc(submitted, func(s *weirv1.Step) bool { return s.GetName() == step.Name })
		if at < 0 {
			return fmt.Errorf("run %d was submitted without a step %q", run.Number, step.Name)
		}
		again[step.Name] = true
		next := proto.CloneOf(submitted[at])
		next.Attempt, next.Preemptions = step.Attempt, step.Preemptions
		next.MaxAttempts += step.Attempt
		next.Tasks, next.Assignment, next.Checkpoint = step.Tasks, step.Assignment, step.Checkpoint
		if step.Checkpoint != nil { // Its result will also depend on the software that computed the checkpoint.
			next.Software = step.Software
		}
		if failed && !slices.Contains(names, step.Name) && next.Children != nil {
			next.Children.List, next.Children.Config = step.Children.GetList(), step.Children.GetConfig()
		}
		steps[i] = next
	}
	if len(again) == 0 {
		return fmt.Errorf("run %d succeeded; specify the step to retry from", run.Number)
	}
	run.Steps = steps
	run.State = weirv1.RunState_RUN_STATE_RUNNING
	run.Failure, run.EndedAt, run.Cancelling, run.Outputs = nil, nil, false, nil
	return nil
}

// Awaited reports whether the settings of a waiting step refer to an output of a step.
func Awaited(run *weirv1.Run, step, output string) bool {
	return slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool {
		if s.State != weirv1.StepState_STEP_STATE_WAITING {
			return false
		}
		found, _ := references(s.Config) // The compiler has refused malformed ones.
		return slices.ContainsFunc(found, func(r reference) bool { return slices.Equal(r.path, []string{"steps", step, output}) })
	})
}

// Changed returns the steps that would do something else in a run with another workflow, other inputs or other files. Those behind them
// are not among them. was and is are the files of both runs: a path says nothing of what lies there.
func Changed(before, after *Workflow, was, is []*weirv1.InputFile) []string {
	values, others := before.Values(), after.Values()
	old, recent := byPath(was), byPath(is)
	sees := func(config string) bool { // Only steps that consist of runs still refer to inputs.
		for name := range others {
			if strings.Contains(config, "${inputs."+name+"}") && (values[name] != others[name] || readsOther(others[name], old, recent) || readsOtherTree(others[name], nil, old, recent)) {
				return true
			}
		}
		return false
	}
	var changed []string
	for _, step := range after.steps {
		at := slices.IndexFunc(before.steps, func(s *weirv1.Step) bool { return s.Name == step.Name })
		if at < 0 || before.Seed != after.Seed || !proto.Equal(before.steps[at], step) || step.Children != nil && !sameWork(before, after, step.Name) ||
			sees(step.Config) || readsOther(step.Config, old, recent) || readsOtherTree(step.Config, others, old, recent) ||
			looksAtChanged(step.When, values, others) {
			changed = append(changed, step.Name)
		}
	}
	return changed
}

// means are settings of a step that say with what it works, and not what it does.
var means = []string{"resources", "where", "timeout", "retries", "restarts", "grace", "preemptible", "cache"}

// ChangesWork reports whether a step does something else with another value of a setting, named as for WriteSettings.
func ChangesWork(setting string) bool {
	_, name, _ := strings.Cut(setting, ".")
	first, _, _ := strings.Cut(name, ".")
	return !slices.Contains(means, first)
}

// sameWork reports whether the runs of a step do the same in two workflows. Their settings are not among those of the step.
func sameWork(before, after *Workflow, step string) bool {
	return maps.Equal(before.texts, after.texts) &&
		stepWithoutAliases(before.document.root.get("steps").get(step)).equal(stepWithoutAliases(after.document.root.get("steps").get(step)))
}

// looksAtChanged reports whether a condition refers to an input that has another value now.
func looksAtChanged(condition string, before, after map[string]string) bool {
	if condition == "" {
		return false
	}
	found, _, err := conditionReferences(condition, func(path []string) int { return len(path) })
	return err != nil || slices.ContainsFunc(found, func(r conditionReference) bool {
		return r.path[0] == "inputs" && before[r.path[1]] != after[r.path[1]]
	})
}

// TakeOver lets a new run have the outputs of another one, for steps that would do the same again. changed are those that would not.
func TakeOver(run, from *weirv1.Run, changed []string) {
	again := make(map[string]bool)
	for i, step := range run.Steps { // each stands behind those that it needs
		before, err := find(from, step.Name)
		if err != nil || before.State != weirv1.StepState_STEP_STATE_SUCCEEDED || slices.Contains(changed, step.Name) ||
			slices.ContainsFunc(step.Needs, func(needed string) bool { return again[needed] }) {
			again[step.Name] = true
			continue
		}
		run.Steps[i] = takenFrom(from, before, step)
	}
}

// takenFrom returns a step that has the outputs of another run.
func takenFrom(from *weirv1.Run, before, step *weirv1.Step) *weirv1.Step {
	return &weirv1.Step{
		Name: step.Name, Operator: step.Operator, Config: before.Config, Needs: step.Needs, When: step.When, After: step.After, Reads: step.Reads,
		Groups: step.Groups, State: before.State, MaxAttempts: step.MaxAttempts, Outputs: before.Outputs, Children: before.Children,
		Software: before.Software, EndedAt: before.EndedAt, ReusedFrom: cmp.Or(before.ReusedFrom, fmt.Sprintf("%d/%s", from.Number, step.Name)),
	}
}

// Reproduce lets a new run do again what another one has computed. What that one has registered and serves stays as it is.
func Reproduce(run, from *weirv1.Run) {
	for i, step := range run.Steps {
		before, err := find(from, step.Name)
		if err == nil && before.State == weirv1.StepState_STEP_STATE_SUCCEEDED && TraitsOf(step.Operator).SideEffects {
			run.Steps[i] = takenFrom(from, before, step)
		}
	}
}

// OnlyMissing reports whether a run has failed for nothing but one run that a step of it has started.
func OnlyMissing(parent *weirv1.Run, step, child string) bool {
	if parent.State != weirv1.RunState_RUN_STATE_FAILED {
		return false
	}
	for _, s := range parent.Steps {
		if s.State == weirv1.StepState_STEP_STATE_FAILED && s.Name != step {
			return false
		}
		for _, row := range s.GetChildren().GetList() {
			if s.Name == step && row.State != weirv1.RunState_RUN_STATE_SUCCEEDED && row.RunId != child {
				return false
			}
		}
	}
	return true
}
