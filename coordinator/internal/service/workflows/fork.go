package workflows

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/coordinator/internal/trainingset"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/job/fork"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runnames"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// beginFork rewrites a fork request so that it derives from the parent run, as with --from-run.
func beginFork(request *weirv1.SubmitRunRequest) error {
	r := request.GetFork()
	if r == nil {
		return nil
	}
	hasSource := request.Spec+request.Like+request.Base != "" || len(request.Files)+len(request.Workflows) > 0
	if r.GetRun() == "" || hasSource || request.Anew || request.Fresh || request.Drill+request.Time != "" {
		return status.Error(codes.InvalidArgument,
			"fork: the workflow, files and time come from the parent in fork.run; besides it, pass only settings, inputs, code, faults and labels")
	}
	request.Like = r.GetRun()
	return nil
}

// overrides holds the settings, inputs and code that a caller has passed.
type overrides struct {
	settings, inputs map[string]string
	code             []*weirv1.CodeFolder
}

// overridesOf returns the overrides in a request. It must be called before the request is merged with the run from which
// it derives.
func overridesOf(request *weirv1.SubmitRunRequest) overrides {
	return overrides{settings: maps.Clone(request.GetSettings()), inputs: maps.Clone(request.GetInputs()), code: request.GetCode()}
}

// mentions reports whether the caller's overrides specify a registry name again. Such a name is resolved again.
func (o overrides) mentions(use *weirv1.NameUse) bool {
	return runnames.IsIn(use, o.inputs) || runnames.IsIn(use, o.settings)
}

// compileFork builds the run of a fork. request has the parent's spec with the caller's changes.
func (c *call) compileFork(ctx context.Context, request *weirv1.SubmitRunRequest, parent *weirv1.Run, given overrides) (*weirv1.Run, error) {
	trunk, err := forkedStep(parent, request.Fork.GetStep())
	if err != nil {
		return nil, err
	}
	if err := c.checkNamesVisible(parent.Number, parent.Names); err != nil {
		return nil, err
	}
	plan, err := c.planFork(ctx, request, parent, trunk, given)
	if err != nil {
		return nil, fmt.Errorf("cannot fork step %s of run %d: %w", trunk.Name, parent.Number, err)
	}
	request.Settings = make(map[string]string)
	for name, value := range plan.Added {
		request.Settings[trunk.Name+"."+name] = value
	}
	if err := applySettings(request); err != nil {
		return nil, err
	}
	run, err := c.compile(ctx, request, parent.Names...)
	if err == nil {
		err = c.keepEdition(run, parent)
	}
	if err != nil {
		return nil, err
	}
	inheritTime(run, parent, request)
	inheritChain(run, parent)
	run.Fork = &weirv1.Fork{Run: parent.Id, Number: parent.Number, Step: trunk.Name, At: request.Fork.GetAt(), Publishes: request.Fork.GetPublish()}
	// The checkpoint depends on the outputs of the earlier steps, so new code must not make them run again.
	code := run.Code
	run.Code = parent.Code
	if err := c.reuseOutputs(run, parent, false, trunk.Name); err != nil {
		return nil, err
	}
	run.Code = code
	if !run.Fork.Publishes {
		workflow.OmitSideEffects(run, trunk.Name, nestedSideEffects(request, &nameResolver{call: c.forTeam(c.Team()), known: parent.Names}))
	}
	branch := runview.Step(run, trunk.Name)
	if branch == nil {
		return nil, fmt.Errorf("step %s depends on a step that exports or deploys, and whose result cannot be reused; add --publish", trunk.Name)
	}
	branch.Reuse = false // A cached result would have no metrics, and an unchanged fork is meant to compute its steps again.
	if request.Fork.GetInspect() {
		makeInspection(run, branch)
	}
	if trunk.Reproducible {
		return run, c.inheritJournal(ctx, plan, run, parent, trunk, request.Fork)
	}
	origin, job := c.originOf(ctx, parent, trunk)
	if err := c.inheritRecord(ctx, plan, run, origin, job); err != nil {
		return nil, err
	}
	if origin == nil {
		return run, nil
	}
	return run, c.inheritCheckpoint(ctx, plan, run, branch, parent, origin, job)
}

// checkNamesVisible returns an error unless the team of the call may still use the versions that a run has resolved. A fork
// or a reproduction needs exactly those.
func (c *call) checkNamesVisible(run uint64, names []*weirv1.NameUse) (err error) {
	c.forTeam(c.Team()).View(func(m *state.Machine) {
		for _, use := range names {
			if use.Version == 0 {
				continue
			}
			if _, cause := m.Find(use.Kind, workflow.Name{Base: use.Name, Version: strconv.FormatUint(use.Version, 10)}); cause != nil {
				err = fmt.Errorf("cannot repeat run %d, which uses %s@%d: %w; it was removed, or is no longer shared", run, use.Name, use.Version, cause)
			}
		}
	})
	return err
}

// keepEdition gives a run the edition of the original run whose steps it repeats, because another edition may compute
// those steps differently.
func (c *call) keepEdition(run, original *weirv1.Run) error {
	if original.Edition == run.Edition {
		return nil
	}
	if original.Edition > run.Edition {
		return fmt.Errorf("run %d has edition %d, which some nodes do not support; upgrade them", original.Number, original.Edition)
	}
	compiled, _, err := c.recompile(run)
	if err != nil {
		return err
	}
	if compiled.Edition() > max(edition.Edition(original.Edition), edition.Released) {
		return fmt.Errorf("run %d follows the rules of an earlier release, which lack %s; fork a new run from 'weir submit --from-run %[1]d'",
			original.Number, compiled.NewestFeature())
	}
	run.Edition = original.Edition
	return nil
}

// forkedStep returns the training step with the given name or, if name is empty, the only training step that is not a
// refit.
func forkedStep(run *weirv1.Run, name string) (*weirv1.Step, error) {
	var names, originals []string
	for _, step := range run.Steps {
		if (workflow.TraitsOf(step.Operator).Trains || step.Reproducible) && step.Children == nil {
			names = append(names, step.Name)
			if !workflow.IsRefit(step) {
				originals = append(originals, step.Name)
			}
		}
	}
	reused := slices.IndexFunc(run.Steps, func(step *weirv1.Step) bool { return isReusedScript(step) && (name == "" || name == step.Name) })
	switch {
	case reused >= 0 && (name != "" || len(names) == 0):
		number, _, _ := strings.Cut(run.Steps[reused].ReusedFrom, "/")
		return nil, fmt.Errorf("step %s of run %d has reused the result of run %s; fork that run", run.Steps[reused].Name, run.Number, number)
	case len(names) == 0:
		return nil, fmt.Errorf("run %d has no train or replicate step to fork; a command keeps its own state, "+
			"so Weir can reach one of its steps again only if it sets 'reproducible: true'", run.Number)
	case name == "" && len(originals) == 1:
		name = originals[0]
	case !slices.Contains(names, name):
		return nil, fmt.Errorf("specify the step of run %d to fork with --step: %s", run.Number, strings.Join(names, ", "))
	}
	step := runview.Step(run, name)
	isRetryWaiting := step.CheckpointConfig != "" // Its checkpoints are from other settings.
	if isRetryWaiting || (step.Attempt == 0 && step.State != weirv1.StepState_STEP_STATE_SUCCEEDED) {
		return nil, fmt.Errorf("step %s of run %d has not started, so there is nothing to fork", name, run.Number)
	}
	return step, nil
}

// isReusedScript reports whether a step has taken the result of a reproducible command from another run, without its checkpoints.
func isReusedScript(step *weirv1.Step) bool {
	var config struct{ Reproducible bool }
	return step.ReusedFrom != "" && !step.Reproducible && json.Unmarshal([]byte(step.Config), &config) == nil && config.Reproducible
}

// planFork returns the job of a fork, with the settings that make the spec of a request describe its whole history.
func (c *call) planFork(ctx context.Context, request *weirv1.SubmitRunRequest, parent *weirv1.Run, trunk *weirv1.Step, given overrides) (*fork.Branch, error) {
	if err := c.applyRevision(request, parent, trunk, given.code); err != nil {
		return nil, err
	}
	changed, err := c.compile(ctx, request, parent.Names...)
	if err != nil {
		return nil, err
	}
	if parent.Numerics != changed.Numerics {
		return nil, fmt.Errorf("it has another numerics class, so its steps cannot be reached again; "+
			"fork a new run from 'weir submit --from-run %d'", parent.Number)
	}
	before, _, err := c.recompile(parent)
	if err != nil {
		return nil, err
	}
	after, _, err := c.recompile(changed)
	if err != nil {
		return nil, err
	}
	if before.Seed != after.Seed {
		return nil, errors.New("changing the seed would alter the steps before the fork")
	}
	upstream := workflow.Upstream(changed.Steps, trunk.Name)
	for _, name := range workflow.Changed(before, after, nil, nil) {
		if upstream[name] {
			return nil, fmt.Errorf("changing step %s would alter the steps before the fork; submit a new run with --from-run %d", name, parent.Number)
		}
	}
	compiled := runview.Step(&weirv1.Run{Steps: before.Steps()}, trunk.Name)
	settings := fork.Settings{Before: compiled.GetConfig(), After: runview.Step(changed, trunk.Name).GetConfig()}
	if trunk.Reproducible {
		settings.HasNewCode = fork.CodeDigest(changed, compiled) != fork.CodeDigest(parent, compiled)
		return c.planScriptFork(ctx, parent, trunk, settings, request.Fork)
	}
	if err := c.checkShards(ctx, parent, trunk, settings.Before, settings.After); err != nil {
		return nil, err
	}
	paths := slices.Sorted(maps.Keys(given.settings))
	inputs := slices.Sorted(maps.Keys(given.inputs))
	settings.Overridden = workflow.OverriddenSettings(request.Spec, trunk.Name, paths, inputs)
	return c.planBranch(ctx, parent, trunk, settings, request.Fork)
}

// planBranch completes the compiled settings with the facts of the parent's job, and plans the fork.
func (c *call) planBranch(
	ctx context.Context, parent *weirv1.Run, trunk *weirv1.Step, settings fork.Settings, request *weirv1.ForkRequest,
) (plan *fork.Branch, err error) {
	store := ownership.StoreOfRun(c.Term, parent)
	if settings.Resolved, err = cas.New(store).Resolve(ctx, trunk.Config); err != nil {
		return nil, err
	}
	if workflow.TraitsOf(trunk.Operator).BuiltInLoop() {
		if settings.Resolved, err = cas.WithPaths(settings.Resolved); err != nil {
			return nil, err
		}
		if settings.Data, err = trainingset.OfWarmStart(ctx, c.Term, parent, settings.Resolved); err != nil {
			return nil, err
		}
	}
	// A job that has not succeeded lacks these outputs, and leaves both at 0.
	settings.Last, _ = strconv.ParseUint(trunk.Outputs["versions"], 10, 64)
	settings.Best, _ = strconv.ParseUint(trunk.Outputs["best"], 10, 64)
	return fork.Plan(trunk.Operator, settings, request)
}

// nestedSideEffects returns the steps whose child runs export, deploy or move an alias, and those that may write to a bucket.
func nestedSideEffects(request *weirv1.SubmitRunRequest, names *nameResolver) (steps []string) {
	options := workflow.Options{Inputs: request.GetInputs(), Workflows: request.GetWorkflows(), Names: names.find}
	draft := workflow.Check(request.GetSpecName(), request.GetSpec(), options)
	for _, step := range draft.Units {
		if step.MayWriteBucket {
			steps = append(steps, step.Name)
		}
	}
	for _, nested := range draft.Nested {
		if workflow.TraitsOf(nested.Operator).SideEffects {
			step, _, _ := strings.Cut(nested.Name, "/")
			steps = append(steps, step)
		}
	}
	return steps
}
