package runs

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/coordinator/runlog"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/state/runnames"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/code"
	"github.com/weir-ml/weir/workflow/loops"
)

// ExplainRun gathers the facts about a run for package explain. It omits what is unavailable, such as a deleted log.
func (h Handler) ExplainRun(ctx context.Context, request *weirv1.ExplainRunRequest) (*weirv1.ExplainRunResponse, error) {
	c := h.newCall(ctx)
	run, err := c.runs().Find(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	explanation, _ := c.explain(ctx, run, request.GetBrief()) // best effort
	return explanation, nil
}

// explain summarizes a run in one sentence, with the evidence unless brief is set. If a log cannot be read, it returns
// the error along with a less specific explanation.
func (c *call) explain(ctx context.Context, run *weirv1.Run, brief bool) (response *weirv1.ExplainRunResponse, err error) {
	facts := explain.Facts{Run: run, ErrorLine: -1, Now: time.Now()}
	facts.Progress = c.progress.Reports(run.Id)
	if run.State == weirv1.RunState_RUN_STATE_FAILED {
		facts.Failed, facts.Path = c.originOfFailure(ctx, run)
		facts.Moved = c.movedNames(run)
		err = c.addLog(ctx, &facts, brief)
	}
	if run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
		facts.Models = c.registeredModels(run)
	}
	if !brief {
		c.addEarlier(ctx, &facts)
		load := func(id string) *weirv1.Run {
			related, _ := c.runs().Load(ctx, id) // It may have been removed.
			return related
		}
		facts.Warnings = explain.ChildWarnings(run, load)
		if warning := explain.StaleParent(run, load); warning != "" {
			facts.Warnings = append(facts.Warnings, warning)
		}
	}
	response = explain.Explain(facts)
	if brief && response.Cause != nil {
		response.Cause.Lines, response.Cause.Guilty = nil, -1
	}
	return response, err
}

// movedNames returns the registry names of a top-level run that would now resolve to a different version for its team.
func (c *call) movedNames(run *weirv1.Run) (moved []explain.Moved) {
	if run.Parent != "" || len(run.Names) == 0 {
		return nil
	}
	c.ForTeam(access.TeamName(run.Team)).View(func(m *state.Machine) {
		for _, use := range run.Names {
			if !runnames.IsMoving(use) {
				continue
			}
			// A model that the run itself exported does not count as a newer input.
			now := runnames.Current(m, use)
			if now != nil && now.Version != use.Version && (use.Kind != access.KindModel || m.ModelVersion(now.Name, now.Version).GetRunId() != run.Id) {
				moved = append(moved, explain.Moved{Use: use, Version: now.Version})
			}
		}
	})
	return moved
}

// originOfFailure returns the run that failed first, which is run or one of its descendants, and the steps that lead to
// it.
func (c *call) originOfFailure(ctx context.Context, run *weirv1.Run) (failed *weirv1.Run, path []string) {
	for {
		child := explain.FailedChild(run)
		if child == nil {
			return run, path
		}
		next, err := c.runs().Load(ctx, child.RunId)
		if err != nil || next.Failure == nil {
			return run, path // The child was retried or removed in the meantime.
		}
		path = append(path, run.Failure.Step)
		run = next
	}
}

// addLog adds the last log lines of the process that caused the failure. If brief is set it omits line numbers, which
// would require indexing the whole log.
func (c *call) addLog(ctx context.Context, facts *explain.Facts, brief bool) error {
	task := explain.LogTask(facts.Failed)
	if task == nil {
		return nil
	}
	if brief {
		lines, err := runlog.Last(ctx, c.Blobs(), task.Id, excerptLines)
		if err == nil {
			addExcerpt(facts, excerptOf(task, lines, 0), func(int) uint64 { return 0 })
		}
		return err
	}
	return c.withLog(ctx, &weirv1.ReadLogLinesRequest{Run: facts.Run.Id}, func(l *runLog) error {
		excerpt, err := l.failureExcerpt(ctx, facts.Failed)
		if err == nil {
			addExcerpt(facts, excerpt, func(i int) uint64 { return l.PositionIn(task.Id, excerpt.first+uint64(i)) })
		}
		return err
	})
}

func addExcerpt(facts *explain.Facts, excerpt failureExcerpt, number func(i int) uint64) {
	facts.Location = excerpt.Location
	for _, i := range excerpt.Lines {
		line := toNumberedLine(excerpt.lines[i])
		line.Number, line.TaskId = number(i), excerpt.task
		facts.Lines = append(facts.Lines, line)
	}
	facts.ErrorLine = excerpt.ErrorLine
}

// maxEarlierCandidates bounds the runs among which addEarlier looks for one of the same project.
const maxEarlierCandidates = 100

// addEarlier adds the most recent successful run of the same workflow that precedes this run. Unrelated scripts often have the
// same name, so it skips the runs of other projects.
func (c *call) addEarlier(ctx context.Context, facts *explain.Facts) {
	run := facts.Run
	if run.Number <= 1 {
		return
	}
	if _, err := c.runs().SyncIndex(ctx); err != nil {
		return
	}
	query := runs.Query{
		Filter: filter.Filter{
			Conditions: []filter.Condition{filter.Is(filter.Workflow, run.Workflow), filter.Is(filter.State, "succeeded")},
			Order:      []filter.Order{{Field: filter.Field{Kind: filter.Attribute, Name: filter.Number}, Descending: true}},
		},
		Newest: run.Number - 1, Limit: 1, Bytes: lookup.PageBytes, Children: run.Parent != "",
	}
	project := code.Project(run)
	if project != "" {
		query.Limit, query.Sparse = maxEarlierCandidates, true
	}
	page, err := c.Archive().List(ctx, query)
	isRelated := func(other *weirv1.RunSummary) bool {
		return project == "" || other.Project == "" || other.Project == project
	}
	i := slices.IndexFunc(page.Runs, isRelated)
	if err != nil || i < 0 {
		return
	}
	facts.Earlier = page.Runs[i]
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		return
	}
	if previous, err := c.runs().Load(ctx, facts.Earlier.Id); err == nil {
		comparison, err := summary.Compare([]*weirv1.Run{previous, run}, summary.Options{})
		facts.Comparable = err == nil && len(comparison.Warnings) == 0
	}
}

// registeredModels returns the model versions that a run registered, and those that were pushed from its outputs.
func (c *call) registeredModels(run *weirv1.Run) (models []*weirv1.MadeModel) {
	for _, step := range run.Steps {
		var model struct {
			Name    string
			Version uint64
		}
		if !workflow.TraitsOf(step.Operator).Exports || json.Unmarshal([]byte(step.Outputs["model"]), &model) != nil || model.Name == "" {
			continue
		}
		if aliased, ok := workflow.AliasedVersion(step.Config); ok && aliased.Version == model.Version {
			continue // The step only moved an alias.
		}
		c.View(func(m *state.Machine) {
			for _, version := range m.Models(model.Name) {
				if version.Version == model.Version {
					models = append(models, &weirv1.MadeModel{
						Model: model.Name, Version: model.Version, Aliases: version.Aliases, Deployments: version.Deployments,
					})
				}
			}
		})
	}
	c.View(func(m *state.Machine) {
		for _, version := range m.ModelsOfRun(run.Id) {
			isListed := func(made *weirv1.MadeModel) bool {
				return made.Model == version.Model && made.Version == version.Version
			}
			if !slices.ContainsFunc(models, isListed) {
				models = append(models, &weirv1.MadeModel{
					Model: version.Model, Version: version.Version, Aliases: version.Aliases, Deployments: version.Deployments,
				})
			}
		}
	})
	return models
}

// maxCompared limits the runs in one comparison.
const maxCompared = 1000

// CompareRuns compares the parameters and metrics of runs.
func (h Handler) CompareRuns(ctx context.Context, request *weirv1.CompareRunsRequest) (*weirv1.CompareRunsResponse, error) {
	if len(request.GetRuns()) == 0 {
		return nil, status.Error(codes.InvalidArgument, "no runs specified; specify the runs to compare")
	}
	c := h.newCall(ctx)
	runs, err := c.runsToCompare(ctx, request.GetRuns())
	if err != nil {
		return nil, err
	}
	parents, err := c.parentsOf(ctx, runs)
	if err != nil {
		return nil, err
	}
	c.addPackages(ctx, runs...)
	parametersErr := c.runs().AddHyperparameters(ctx, runs...)
	comparison, err := summary.Compare(runs, summary.Options{
		All: request.GetAll(), Metric: request.GetMetric(), Best: summary.Direction(request.GetBest()), Parents: parents,
	})
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if parametersErr != nil {
		comparison.Warnings = append(comparison.Warnings, "some hyperparameters are missing: "+parametersErr.Error())
	}
	comparison.Code = c.compareCode(ctx, runs, request.GetAll())
	if len(request.GetJournals()) > 0 {
		comparison.Journals, err = c.compareJournals(ctx, request.GetRuns(), request.GetJournals())
	}
	return comparison, err
}

// parentsOf returns the runs that started the given ones. A parent that cannot be found is left out.
func (c *call) parentsOf(ctx context.Context, runs []*weirv1.Run) ([]*weirv1.Run, error) {
	var ids []string
	for _, run := range runs {
		if id, _, _ := strings.Cut(run.GetParent(), "/"); id != "" && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	parents, _, err := c.runs().FindAll(ctx, ids)
	return slices.DeleteFunc(parents, func(run *weirv1.Run) bool { return run == nil }), err
}

// runsToCompare resolves the names in a comparison. A run that has loop children or nested MLflow runs is replaced by
// those runs if it is the only run named, or if it has no main metric of its own.
func (c *call) runsToCompare(ctx context.Context, names []string) ([]*weirv1.Run, error) {
	named, err := c.findRuns(ctx, names)
	if err != nil {
		return nil, err
	}
	var runs []*weirv1.Run
	for _, run := range named {
		children, err := c.nestedRuns(ctx, run)
		if err != nil {
			return nil, err
		}
		for _, step := range run.GetSteps() {
			if loops.IsLarge(step.Children) && len(named) == 1 {
				return nil, status.Errorf(codes.InvalidArgument, "run %d: step %s is too large a loop to compare; "+
					"name its child runs, or sort them in 'weir run ls --of %[1]d'", run.Number, step.Name)
			}
			for _, child := range step.GetChildren().GetList() {
				if !loops.IsLarge(step.Children) && step.GetChildren().GetLoop() && child.GetRunId() != "" {
					children = append(children, child.GetRunId())
				}
			}
		}
		if len(children) == 0 || (len(named) > 1 && summary.Of(run).GetMainMetric() != "" && !summary.IsScoredBySweep(run)) {
			runs = append(runs, run)
			continue
		}
		if len(runs)+len(children) > maxCompared {
			return nil, tooManyCompared(len(runs) + len(children))
		}
		started, err := c.findRuns(ctx, children)
		if err != nil {
			return nil, err
		}
		runs = append(runs, started...)
	}
	return runs, nil
}

// nestedRuns returns the ids of the MLflow runs nested in a run, oldest first.
func (c *call) nestedRuns(ctx context.Context, run *weirv1.Run) ([]string, error) {
	if run.GetLogged() == nil {
		return nil, nil
	}
	if _, err := c.runs().SyncIndex(ctx); err != nil {
		return nil, err
	}
	childFilter := filter.Filter{
		Conditions: []filter.Condition{filter.HasPrefix(filter.Parent, run.GetId()+"/"+mlflow.NestedStep)},
		Order:      []filter.Order{{Field: filter.Field{Kind: filter.Attribute, Name: filter.Number}}},
	}
	page, err := c.Archive().List(ctx, runs.Query{Filter: childFilter, Limit: maxCompared + 1, Bytes: lookup.PageBytes})
	if err != nil {
		return nil, err
	}
	if page.Total > maxCompared {
		return nil, tooManyCompared(page.Total)
	}
	ids := make([]string, len(page.Runs))
	for i, child := range page.Runs {
		ids[i] = child.GetId()
	}
	return ids, nil
}

func tooManyCompared(runs int) error {
	return status.Errorf(codes.InvalidArgument, "at most %d runs can be compared, got %d or more; select fewer runs", maxCompared, runs)
}

// findRuns is lookup.View.FindAll, but fails if any run is not found.
func (c *call) findRuns(ctx context.Context, names []string) ([]*weirv1.Run, error) {
	if len(names) > maxCompared {
		return nil, tooManyCompared(len(names))
	}
	runs, errs, err := c.runs().FindAll(ctx, names)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	return runs, nil
}
