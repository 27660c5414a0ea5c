package workflows

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/run/runview"
	"github.com/weir-ml/weir/internal/state/rules"
	"github.com/weir-ml/weir/internal/training/fork"
	"github.com/weir-ml/weir/workflow"
)

// discardWarnings returns a warning for each training job that a retry would restart from scratch, with the number of
// steps that would be discarded.
func (c *call) discardWarnings(ctx context.Context, run *weirv1.Run, request *weirv1.RetryRunRequest, retry *weirv1.RunRetry) (warnings []string) {
	compiled, _, err := c.recompile(run)
	if err != nil || len(retry.Changed) == 0 || !c.Has(rules.Forks) {
		return nil // planRetry has reported the error.
	}
	e := edition.Edition(run.Edition)
	before := &weirv1.Run{Steps: compiled.Steps()}
	after := &weirv1.Run{Steps: retry.Steps}
	for _, step := range run.Steps {
		if step.Checkpoint == nil || !workflow.TraitsOf(step.Operator).Trains {
			continue
		}
		version := step.Checkpoint.Version
		steps := humanize.Plural(int(version), "training step", "training steps")
		upstream := workflow.Upstream(run.Steps, step.Name)
		settings := fork.Settings{Before: runview.Step(before, step.Name).GetConfig(), After: runview.Step(after, step.Name).GetConfig()}
		if i := slices.IndexFunc(retry.Changed, func(name string) bool { return upstream[name] }); i >= 0 {
			warning := fmt.Sprintf("step %s changes; if its outputs do, %s starts over, which discards %s", retry.Changed[i], step.Name, steps)
			warnings = append(warnings, warning)
		} else if changed := fork.Affecting(c.Format(), e, step.Operator, settings.Before, settings.After, version); len(changed) > 0 {
			warning := fmt.Sprintf("%s starts over because of the change of %s, which discards %s", step.Name, strings.Join(changed, ", "), steps)
			if c.mayFork(ctx, run, step, settings) {
				warning += "; to keep them and apply the change only from there on, run instead: " + forkCommand(run, step, request)
			}
			warnings = append(warnings, warning)
		}
	}
	return warnings
}

// mayFork reports whether a fork at a step's checkpoint can make a change.
func (c *call) mayFork(ctx context.Context, run *weirv1.Run, step *weirv1.Step, settings fork.Settings) bool {
	_, err := c.planBranch(ctx, run, step, settings, &weirv1.ForkRequest{At: step.Checkpoint.Version})
	return err == nil && edition.Edition(run.Edition).Has(edition.Forks)
}

// forkCommand returns the command for a fork with the changes of a retry.
func forkCommand(run *weirv1.Run, step *weirv1.Step, request *weirv1.RetryRunRequest) string {
	command := fmt.Sprintf("weir run fork %d --step %s --at %d", run.Number, step.Name, step.Checkpoint.Version)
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
