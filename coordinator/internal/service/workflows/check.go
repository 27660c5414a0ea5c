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
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

// CheckWorkflow says what SubmitRun would find wrong, and what a form and an editor show beside it.
func (h Handler) CheckWorkflow(ctx context.Context, request *weirv1.CheckWorkflowRequest) (*weirv1.CheckWorkflowResponse, error) {
	c := h.newCall(ctx)
	if err := checkSize(request); err != nil {
		return nil, err
	}
	run := &weirv1.SubmitRunRequest{
		SpecName: request.GetSpecName(), Spec: request.GetSpec(), Inputs: request.GetInputs(), Files: request.GetFiles(),
		Workflows: request.GetWorkflows(), Base: request.GetBase(), Settings: request.GetSettings(),
	}
	inherited, err := c.completeBase(ctx, run)
	if err != nil {
		return nil, err
	}
	if err := writeSettings(run); err != nil {
		return nil, err
	}
	run.Spec = workflow.WriteValues(run.Spec, writtenInputs(run))
	names := &nameResolver{call: c.forTeam(c.Team())}
	options := workflow.Options{Inputs: run.Inputs, Workflows: run.Workflows, Names: names.find, Secrets: c.secretChecker(ctx)}
	draft := workflow.Check("", run.Spec, options)
	if draft.Workflow != nil && len(draft.Workflow.Starts) > 0 { // What starts it may have no version yet.
		names.awaited = draft.Workflow.Starts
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
	mistakes, warnings := draft.Mistakes, draft.Warnings
	reader := &weirv1.Run{Team: c.Team(), Inputs: run.Inputs, Files: run.Files, Names: names.used}
	c.inheritNames(reader, inherited)
	tables := c.tablesOf(ctx, draft.Inputs, reader)
	for _, in := range draft.Inputs {
		response.Columns = append(response.Columns, tables[pathOf(in.Value)]...)
	}
	if w := draft.Workflow; w != nil {
		response.Starts = workflow.DescribeStarts(w.Starts)
		never, notYet := c.findInfeasible(w, draft.Units)
		mistakes, warnings = append(append(mistakes, checkColumns(w, tables)...), never...), append(warnings, notYet...)
		for _, step := range w.Steps() {
			if i := slices.IndexFunc(response.Steps, func(known *weirv1.DraftStep) bool { return known.Name == step.Name }); i >= 0 {
				response.Steps[i].Needs, response.Steps[i].Processes = step.Needs, listProcesses(step.Groups)
			}
		}
		response.Seconds = c.usualSeconds(ctx, w)
		most := workflow.Processes(w.Steps())
		response.Takes = describeNeed(listProcesses(most[:min(len(most), 1)]), response.Seconds) // Servers go without saying.
	}
	response.Problems = append(draftProblems(mistakes, false), draftProblems(warnings, true)...)
	return response, nil
}

// writtenInputs returns the values that a person would write into a spec as defaults: all but the paths of files, which mean something on
// one machine only.
func writtenInputs(run *weirv1.SubmitRunRequest) map[string]string {
	written := make(map[string]string)
	declared, _ := workflow.ParseInputs("", run.Spec) // Mistakes are told below.
	for _, in := range declared {
		value, given := run.Inputs[in.Name]
		if !given {
			continue
		}
		if in.Kind == workflow.File {
			var text string
			_ = json.Unmarshal([]byte(value), &text) // Else it is a stored file.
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
	value, given := run.Inputs[in.Name] // A name as it is written, and not what it means.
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

// findInfeasible finds steps that no node could ever hold, and those that wait for nodes with other labels.
func (c *call) findInfeasible(w *workflow.Workflow, units []workflow.DraftStep) (never, notYet workflow.Problems) {
	run := new(weirv1.Run)
	w.Fill(run)
	for _, step := range run.Steps {
		warnings, err := c.checkFeasible(&weirv1.Run{Numerics: c.Config().Numerics, Edition: uint32(c.Edition()), Steps: []*weirv1.Step{step}})
		i := slices.IndexFunc(units, func(u workflow.DraftStep) bool { return u.Name == step.Name })
		if i < 0 {
			continue
		}
		place := workflow.Problem{Line: units[i].Line, Column: units[i].Column, Width: len(step.Name)}
		if err != nil {
			place.Message = err.Error()
			never = append(never, place)
		}
		for _, warning := range warnings {
			place.Message = warning
			notYet = append(notYet, place)
		}
	}
	return never, notYet
}

// tablesOf returns the columns of the tables that inputs name, by path, as far as they are stored.
func (c *call) tablesOf(ctx context.Context, inputs []workflow.DraftInput, run *weirv1.Run) map[string][]string {
	tables := make(map[string][]string)
	opener := source.New(ownership.StoreOfRun(c.Term, run), run.Files).Within(source.Access{StoredOnly: true})
	for _, in := range inputs {
		path := pathOf(in.Value)
		if in.Kind != workflow.File || !isStored(path, run.Files) {
			continue
		}
		profile, err := dataloader.Look{Records: 1}.Inspect(ctx, opener.Open, []string{path})
		if err == nil { // Else its step says more about it.
			tables[path] = profile.Names()
		}
	}
	return tables
}

// pathOf returns the path that a step reads where an input has this value.
func pathOf(value string) (path string) {
	value, err := cas.Localize(value, func(f cas.File) (string, error) { return source.PathOf(f), nil })
	if err != nil || json.Unmarshal([]byte(value), &path) != nil {
		return ""
	}
	return path
}

// checkColumns compares the columns that a workflow names with those of its tables.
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

// isStored reports whether a file is read from the store: a leader does not look at the disk of its machine for others.
func isStored(name string, files []*weirv1.InputFile) bool {
	if _, stored := source.StoredFile(name); stored {
		return true
	}
	return slices.ContainsFunc(files, func(f *weirv1.InputFile) bool { return f.GetPath() == name && f.GetStored() })
}

// roleNames are what people call processes.
var roleNames = map[weirv1.Role]string{
	weirv1.Role_ROLE_WORKER: "worker", weirv1.Role_ROLE_PS: "parameter server", weirv1.Role_ROLE_SERVE: "replica", weirv1.Role_ROLE_COMMAND: "command",
}

func listProcesses(groups []*weirv1.TaskGroup) string {
	var texts []string
	for _, group := range groups {
		if n := workflow.CountOf(group); n.Most == 1 {
			texts = append(texts, "1 "+roleNames[group.GetRole()])
		} else if n.Most > 1 {
			texts = append(texts, fmt.Sprintf("%v %ss", n, roleNames[group.GetRole()]))
		}
	}
	return strings.Join(texts, " and ")
}

// describeNeed says what a run will take.
func describeNeed(processes string, seconds float64) string {
	var texts []string
	if processes != "" {
		texts = append(texts, processes)
	}
	switch {
	case seconds <= 0:
	case seconds < 90:
		texts = append(texts, fmt.Sprintf("about %.0f s", math.Ceil(seconds)))
	case seconds < 90*60:
		texts = append(texts, fmt.Sprintf("about %.0f min", seconds/60))
	default:
		texts = append(texts, fmt.Sprintf("about %.0f h", seconds/3600))
	}
	return strings.Join(texts, ", ")
}

// usualRuns is how many of the last runs tell how long the next one takes.
const usualRuns = 9

// usualSeconds returns the median time of the last runs of a workflow that succeeded and trained as long as it will, or 0.
func (c *call) usualSeconds(ctx context.Context, w *workflow.Workflow) float64 {
	response, err := c.lister.ListRuns(ctx, &weirv1.ListRunsRequest{
		Summaries: true, Limit: usualRuns, Filter: fmt.Sprintf("workflow = '%s' and state = 'succeeded' order by number desc", w.Name),
	})
	if err != nil || len(response.GetSummaries()) == 0 {
		return 0 // It is a hint.
	}
	var times []time.Duration
	planned := summary.Of(&weirv1.Run{Steps: w.Steps()}).GetParams()
	for _, run := range response.GetSummaries() {
		if trainAlike(planned, run.GetParams()) {
			times = append(times, run.GetEndedAt().AsTime().Sub(run.GetStartedAt().AsTime()))
		}
	}
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[len(times)/2].Seconds()
}

// trainAlike reports whether two runs of a workflow, told by their settings, go through their data equally often.
func trainAlike(settings, others map[string]string) bool {
	for name, value := range settings {
		if strings.HasSuffix(name, ".epochs") && others[name] != value {
			return false
		}
	}
	return true
}
