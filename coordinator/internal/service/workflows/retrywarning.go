package workflows

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// discardWarnings returns a warning for each step whose checkpoints a retry would discard, or whose output files it would
// replace although the request does not name the step.
func (c *call) discardWarnings(ctx context.Context, run *weirv1.Run, request *weirv1.RetryRunRequest, retry *weirv1.RunRetry) (warnings []string) {
	compiled, _, err := c.recompile(run)
	if err != nil {
		return nil // planRetry has reported the error.
	}
	before := &weirv1.Run{Steps: compiled.Steps()}
	after := &weirv1.Run{Steps: retry.Steps}
	var replaced []string
	for _, step := range run.Steps {
		cause := upstreamCause(run, step, retry)
		if cause == "" && !slices.Contains(retry.Changed, step.Name) {
			continue
		}
		if step.Name != retry.Step {
			replaced = append(replaced, commandFiles(step)...)
		}
		if step.Checkpoint == nil {
			continue
		}
		settings := fork.Settings{Before: runview.Step(before, step.Name).GetConfig(), After: runview.Step(after, step.Name).GetConfig()}
		var changed []string
		c.View(func(m *state.Machine) { changed = m.InvalidatingSettings(run, step, settings.Before, settings.After) })
		switch {
		case len(changed) > 0:
			warning := fmt.Sprintf("%s starts over because of the change of %s, which discards %s", step.Name, strings.Join(changed, ", "), savedWork(step))
			if cause == "" && c.mayFork(ctx, run, step, settings) {
				warning += "; to keep them and apply the change only from there on, run instead: " + forkCommand(run, step, request)
			} else {
				warning += fmt.Sprintf("; to keep them, start a new run with 'weir submit --from-run %d'", run.Number)
			}
			warnings = append(warnings, warning)
		case cause != "":
			warnings = append(warnings, fmt.Sprintf("%s, %s starts over, which discards %s", cause, step.Name, savedWork(step)))
		}
	}
	if len(replaced) > 0 {
		warnings = append(warnings, fmt.Sprintf("a successful retry replaces %s; to keep both results, start a new run with 'weir submit --from-run %d'",
			humanize.List(replaced, "and"), run.Number))
	}
	return warnings
}

// upstreamCause returns the condition under which a retry gives a step other inputs, or "" if the earlier steps stay.
func upstreamCause(run *weirv1.Run, step *weirv1.Step, retry *weirv1.RunRetry) string {
	upstream := workflow.Upstream(run.Steps, step.Name)
	if i := slices.IndexFunc(retry.Changed, func(name string) bool { return upstream[name] }); i >= 0 {
		return fmt.Sprintf("step %s changes; if its outputs do", retry.Changed[i])
	}
	if upstream[retry.Step] {
		return fmt.Sprintf("step %s runs again; if its outputs change", retry.Step)
	}
	return ""
}

// commandFiles returns the names of the files that a user's program has output.
func commandFiles(step *weirv1.Step) (names []string) {
	if !workflow.TraitsOf(step.Operator).RunsCommand {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(step.Outputs)) {
		var file cas.File
		if json.Unmarshal([]byte(step.Outputs[name]), &file) == nil && file.Name != "" {
			names = append(names, step.Name+"."+name)
		}
	}
	return names
}

// savedStep returns the training step of a step's checkpoint, or 0 if a command has not reported it.
func savedStep(step *weirv1.Step) uint64 {
	if workflow.TraitsOf(step.Operator).Trains {
		return step.Checkpoint.Version
	}
	return step.Checkpoint.GetCommittedStep()
}

// savedWork describes what the checkpoints of a step hold.
func savedWork(step *weirv1.Step) string {
	if savedStep(step) == 0 {
		return "its checkpoints"
	}
	return humanize.Amount(int(savedStep(step)), "training step")
}

// mayFork reports whether a fork at a step's checkpoint can make a change.
func (c *call) mayFork(ctx context.Context, run *weirv1.Run, step *weirv1.Step, settings fork.Settings) bool {
	plan := c.planBranch
	if step.Reproducible {
		plan = c.planScriptFork
	} else if !workflow.TraitsOf(step.Operator).Trains {
		return false
	}
	_, err := plan(ctx, run, step, settings, &weirv1.ForkRequest{At: savedStep(step)})
	return err == nil && savedStep(step) > 0
}

// forkCommand returns the command for a fork with the changes of a retry.
func forkCommand(run *weirv1.Run, step *weirv1.Step, request *weirv1.RetryRunRequest) string {
	command := fmt.Sprintf("weir run fork %d --step %s --at %d", run.Number, step.Name, savedStep(step))
	for _, flag := range []struct {
		name   string
		values map[string]string
	}{{"-p", request.GetInputs()}, {"--set", request.GetSettings()}} {
		for _, name := range slices.Sorted(maps.Keys(flag.values)) {
			value := flag.values[name]
			if text := stringInputs(map[string]string{name: value}); len(text) == 1 {
				value = text[0]
			}
			command += " " + flag.name + " " + shell.Quote(name+"="+value)
		}
	}
	return command
}
