package workflows

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/workflow"
)

// CheckWorkflow validates a workflow without running it, and returns the details that the console's form and editor
// show.
func (h Handler) CheckWorkflow(ctx context.Context, request *weirv1.CheckWorkflowRequest) (*weirv1.CheckWorkflowResponse, error) {
	c := h.newCall(ctx)
	if err := checkSize(request); err != nil {
		return nil, err
	}
	run := &weirv1.SubmitRunRequest{
		SpecName: request.GetSpecName(), Spec: request.GetSpec(), Inputs: request.GetInputs(), Files: request.GetFiles(),
		Workflows: request.GetWorkflows(), Base: request.GetBase(), Settings: request.GetSettings(),
	}
	inherited, err := c.applyBase(ctx, run)
	if err != nil {
		return nil, err
	}
	if err := applySettings(run); err != nil {
		return nil, err
	}
	run.Spec = workflow.WriteValues(run.Spec, writtenInputs(run))
	names := &nameResolver{call: c.forTeam(c.Team())}
	options := workflow.Options{
		Inputs: run.Inputs, Workflows: run.Workflows, Names: names.find, Secrets: c.secretChecker(ctx), Destinations: c.destinationChecker(ctx),
		Buckets: c.bucketChecker(ctx),
	}
	draft := workflow.Check("", run.Spec, options)
	if draft.Workflow != nil && len(draft.Workflow.Starts) > 0 { // A trigger may name something that has no version yet.
		names.triggers = draft.Workflow.Starts
		draft = workflow.Check("", run.Spec, options)
	}
	response := &weirv1.CheckWorkflowResponse{Spec: run.Spec, Name: draft.Name}
	for _, in := range draft.Inputs {
		response.Inputs = append(response.Inputs, draftInput(in, run))
	}
	for _, setting := range draft.Settings {
		response.Settings = append(response.Settings, draftInput(setting, new(weirv1.SubmitRunRequest)))
	}
	for _, step := range draft.Units {
		response.Steps = append(response.Steps, &weirv1.DraftStep{Name: step.Name, Operator: step.Operator, Makes: step.Outputs})
	}
	errs, warnings := draft.Mistakes, draft.Warnings
	reader := &weirv1.Run{Team: c.Team(), Inputs: run.Inputs, Files: run.Files, Names: names.used}
	c.inheritNames(reader, inherited)
	tables := c.tablesOf(ctx, draft.Inputs, reader)
	for _, in := range draft.Inputs {
		response.Columns = append(response.Columns, tables[pathOf(in.Value)]...)
	}
	if w := draft.Workflow; w != nil {
		response.Starts = workflow.DescribeStarts(w.Starts)
		infeasible, delayed := c.findInfeasible(w, draft.Units)
		errs = append(append(errs, checkColumns(w, tables)...), infeasible...)
		warnings = append(warnings, delayed...)
		for _, step := range w.Steps() {
			if i := slices.IndexFunc(response.Steps, func(known *weirv1.DraftStep) bool { return known.Name == step.Name }); i >= 0 {
				response.Steps[i].Needs, response.Steps[i].Processes = step.Needs, listProcesses(step.Groups)
			}
		}
		response.Seconds = c.estimateSeconds(ctx, w)
		groups := workflow.Processes(w.Steps())
		response.Takes = describeNeed(listProcesses(groups[:min(len(groups), 1)]), response.Seconds) // Omit the parameter servers.
	}
	response.Problems = append(draftProblems(errs, false), draftProblems(warnings, true)...)
	return response, nil
}

// writtenInputs returns the input values that can be written into a spec as defaults: all but file paths, which are
// specific to one machine.
func writtenInputs(run *weirv1.SubmitRunRequest) map[string]string {
	written := make(map[string]string)
	declared, _ := workflow.ParseInputs("", run.Spec) // Check reports errors later.
	for _, in := range declared {
		value, ok := run.Inputs[in.Name]
		if !ok {
			continue
		}
		if in.Kind == workflow.File {
			var text string
			_ = json.Unmarshal([]byte(value), &text) // An error means that it is a stored file.
			if _, isName := workflow.ParseName(text); !isName && !bucket.IsURL(text) {
				continue
			}
		}
		written[in.Name] = value
	}
	return written
}

func draftInput(in workflow.DraftInput, run *weirv1.SubmitRunRequest) *weirv1.DraftInput {
	d := &weirv1.DraftInput{Name: in.Name, Type: string(in.Kind), Description: in.Description, Choices: in.Choices, Form: in.Form}
	value, given := run.Inputs[in.Name] // A registry name is shown unresolved.
	if !given {
		value = cmp.Or(in.Default, in.Value)
	}
	if value != "" {
		d.Value = &value
	}
	return d
}

func draftProblems(problems workflow.Problems, warning bool) (all []*weirv1.DraftProblem) {
	for _, p := range problems {
		all = append(all, &weirv1.DraftProblem{
			File: p.File, Line: uint32(p.Line), Column: uint32(p.Column), Width: uint32(p.Width), Message: p.Message, Fix: p.Fix, Warning: warning,
		})
	}
	return all
}

// findInfeasible returns errors for steps that no node could ever run, and warnings for those that would have to wait.
func (c *call) findInfeasible(w *workflow.Workflow, units []workflow.DraftStep) (infeasible, delayed workflow.Problems) {
	run := new(weirv1.Run)
	w.Fill(run)
	for _, step := range run.Steps {
		warnings, err := c.checkFeasible(&weirv1.Run{Numerics: c.Config().Numerics, Edition: uint32(c.Edition()), Steps: []*weirv1.Step{step}})
		i := slices.IndexFunc(units, func(u workflow.DraftStep) bool { return u.Name == step.Name })
		if i < 0 {
			continue
		}
		problem := workflow.Problem{Line: units[i].Line, Column: units[i].Column, Width: len(step.Name)}
		if err != nil {
			problem.Message = err.Error()
			infeasible = append(infeasible, problem)
		}
		for _, warning := range warnings {
			problem.Message = warning
			delayed = append(delayed, problem)
		}
	}
	return infeasible, delayed
}

// tablesOf returns the column names of the stored input tables, by path.
func (c *call) tablesOf(ctx context.Context, inputs []workflow.DraftInput, run *weirv1.Run) map[string][]string {
	tables := make(map[string][]string)
	opener := source.New(ownership.StoreOfRun(c.Term, run), run.Files).Within(source.Access{StoredOnly: true})
	for _, in := range inputs {
		path := pathOf(in.Value)
		if in.Kind != workflow.File || !isStored(path, run.Files) {
			continue
		}
		profile, err := dataloader.Look{Records: 1}.Inspect(ctx, opener.Open, []string{path})
		if err == nil { // The step that reads it reports the error.
			tables[path] = profile.Names()
		}
	}
	return tables
}

// pathOf returns the path that a step would read for an input value.
func pathOf(value string) (path string) {
	value, err := cas.Localize(value, func(f cas.File) (string, error) { return source.PathOf(f), nil })
	if err != nil || json.Unmarshal([]byte(value), &path) != nil {
		return ""
	}
	return path
}

// checkColumns checks that the columns that a workflow references exist in its tables.
func checkColumns(w *workflow.Workflow, tables map[string][]string) workflow.Problems {
	for _, step := range w.Steps() {
		localized, err := cas.Localize(step.Config, func(f cas.File) (string, error) { return source.PathOf(f), nil })
		if err == nil {
			step.Config = localized
		}
	}
	problems, _ := w.CheckColumns(func(name string) []string { return tables[name] }).(workflow.Problems)
	return problems
}

// isStored reports whether a file is in the blob store. The leader never reads its local disk for a client.
func isStored(name string, files []*weirv1.InputFile) bool {
	if _, stored := source.StoredFile(name); stored {
		return true
	}
	return slices.ContainsFunc(files, func(f *weirv1.InputFile) bool { return f.GetPath() == name && f.GetStored() })
}

// roleNames are the display names of task roles.
var roleNames = map[weirv1.Role]string{
	weirv1.Role_ROLE_WORKER: "worker", weirv1.Role_ROLE_PS: "parameter server", weirv1.Role_ROLE_SERVE: "replica", weirv1.Role_ROLE_COMMAND: "command",
}

func listProcesses(groups []*weirv1.TaskGroup) string {
	var parts []string
	for _, group := range groups {
		if n := workflow.CountOf(group); n.Most == 1 {
			parts = append(parts, "1 "+roleNames[group.GetRole()])
		} else if n.Most > 1 {
			parts = append(parts, fmt.Sprintf("%v %ss", n, roleNames[group.GetRole()]))
		}
	}
	return strings.Join(parts, " and ")
}

// describeNeed formats the processes and the estimated duration of a run.
func describeNeed(processes string, seconds float64) string {
	var parts []string
	if processes != "" {
		parts = append(parts, processes)
	}
	switch {
	case seconds <= 0:
	case seconds < 90:
		parts = append(parts, fmt.Sprintf("about %.0f s", math.Ceil(seconds)))
	case seconds < 90*60:
		parts = append(parts, fmt.Sprintf("about %.0f min", seconds/60))
	default:
		parts = append(parts, fmt.Sprintf("about %.0f h", seconds/3600))
	}
	return strings.Join(parts, ", ")
}

// estimateSampleSize is how many recent runs the duration estimate uses.
const estimateSampleSize = 9

// estimateSeconds returns the median duration of the workflow's recent successful runs with the same epochs, or 0.
func (c *call) estimateSeconds(ctx context.Context, w *workflow.Workflow) float64 {
	response, err := c.lister.ListRuns(ctx, &weirv1.ListRunsRequest{
		Summaries: true, Limit: estimateSampleSize, Filter: fmt.Sprintf("workflow = '%s' and state = 'succeeded' order by number desc", w.Name),
	})
	if err != nil || len(response.GetSummaries()) == 0 {
		return 0 // The estimate is optional.
	}
	var times []time.Duration
	planned := summary.Of(&weirv1.Run{Steps: w.Steps()}).GetParams()
	for _, run := range response.GetSummaries() {
		if sameEpochs(planned, run.GetParams()) {
			times = append(times, run.GetEndedAt().AsTime().Sub(run.GetStartedAt().AsTime()))
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[len(times)/2].Seconds()
}

// sameEpochs reports whether two sets of parameters train for the same number of epochs.
func sameEpochs(settings, others map[string]string) bool {
	for name, value := range settings {
		if strings.HasSuffix(name, ".epochs") && others[name] != value {
			return false
		}
	}
	return true
}
