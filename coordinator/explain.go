package coordinator

import (
	"context"
	"encoding/json"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/runlog"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/runs/filter"
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/explain"
	"github.com/weir-ml/weir/workflow"
)

// ExplainRun collects what package cause needs. What cannot be had, such as a log that was deleted, is left out.
func (s *controlService) ExplainRun(ctx context.Context, request *weirv1.ExplainRunRequest) (*weirv1.ExplainRunResponse, error) {
	t := callOf(ctx).term
	run, err := t.findRun(ctx, request.GetRun())
	if err != nil {
		return nil, err
	}
	explained, _ := t.explain(ctx, run, request.GetBrief()) // What cannot be read is left out.
	return explained, nil
}

// explain says in a sentence how a run is; unless that is to be brief, also with what tells it. Its error is about a log that could not be
// read: without that the sentence says less.
func (t *term) explain(ctx context.Context, run *weirv1.Run, brief bool) (response *weirv1.ExplainRunResponse, err error) {
	facts := explain.Facts{Run: run, Guilty: -1, Now: time.Now()}
	facts.Progress = t.progress.reports(run.Id)
	if run.State == weirv1.RunState_RUN_STATE_FAILED {
		facts.Failed, facts.Path = t.originOfFailure(ctx, run)
		err = t.addLog(ctx, &facts, brief)
	}
	if run.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
		facts.Models = t.madeModels(run)
	}
	if !brief {
		t.addEarlier(ctx, &facts)
	}
	response = explain.Explain(facts)
	if brief && response.Cause != nil {
		response.Cause.Lines, response.Cause.Guilty = nil, -1
	}
	return response, err
}

// originOfFailure returns the run in which it went wrong first: this one, or one that its steps have started, and the steps on the way there.
func (t *term) originOfFailure(ctx context.Context, run *weirv1.Run) (failed *weirv1.Run, path []string) {
	for {
		child := explain.Child(run)
		if child == nil {
			return run, path
		}
		next, err := t.loadRun(ctx, child.RunId)
		if err != nil || next.Failure == nil {
			return run, path // It was tried again meanwhile, or is gone.
		}
		path = append(path, run.Failure.Step)
		run = next
	}
}

// addLog adds the last lines of the process that tells why the run failed. Without their numbers it does not look at the whole log.
func (t *term) addLog(ctx context.Context, facts *explain.Facts, brief bool) error {
	task := explain.Speaker(facts.Failed)
	if task == nil {
		return nil
	}
	if brief {
		lines, err := runlog.Last(ctx, t.blobs, task.Id, guiltLines)
		if err == nil {
			addGuilt(facts, guiltOf(task, lines, 0), func(int) uint64 { return 0 })
		}
		return err
	}
	return t.withLog(ctx, &weirv1.ReadLogLinesRequest{Run: facts.Run.Id}, func(l *runLog) error {
		g, err := l.guilt(ctx, facts.Failed)
		if err == nil {
			addGuilt(facts, g, func(i int) uint64 { return l.PositionIn(task.Id, g.first+uint64(i)) })
		}
		return err
	})
}

func addGuilt(facts *explain.Facts, g guilt, number func(i int) uint64) {
	facts.Place = g.Place
	for _, i := range g.Lines {
		line := numbered(g.lines[i])
		line.Number, line.TaskId = number(i), g.task
		facts.Lines = append(facts.Lines, line)
	}
	facts.Guilty = g.Guilty
}

// addEarlier looks for the last run before this one that is like it and has succeeded.
func (t *term) addEarlier(ctx context.Context, facts *explain.Facts) {
	run := facts.Run
	if run.Number <= 1 {
		return
	}
	if _, err := t.reflect(ctx); err != nil {
		return
	}
	page, err := t.runs.List(ctx, runs.Query{
		Filter: filter.Filter{
			Conditions: []filter.Condition{filter.Is(filter.Workflow, run.Workflow), filter.Is(filter.State, "succeeded")},
			Order:      []filter.Order{{Field: filter.Field{Kind: filter.Attribute, Name: filter.Number}, Descending: true}},
		},
		Newest: run.Number - 1, Limit: 1, Bytes: pageBytes, Children: run.Parent != "",
	})
	if err != nil || len(page.Runs) == 0 {
		return
	}
	facts.Earlier = page.Runs[0]
	if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
		return
	}
	if earlier, err := t.loadRun(ctx, facts.Earlier.Id); err == nil {
		comparison, err := summary.Compare([]*weirv1.Run{earlier, run}, summary.Options{})
		facts.Rivals = err == nil && len(comparison.Warnings) == 0
	}
}

// madeModels returns the versions that a run has registered.
func (t *term) madeModels(run *weirv1.Run) (made []*weirv1.MadeModel) {
	for _, step := range run.Steps {
		var model struct {
			Name    string
			Version uint64
		}
		if !workflow.TraitsOf(step.Operator).Exports || json.Unmarshal([]byte(step.Outputs["model"]), &model) != nil || model.Name == "" {
			continue
		}
		if given, ok := workflow.AliasedVersion(step.Config); ok && given.Version == model.Version {
			continue // The step only moved an alias.
		}
		t.store.view(func(m *state.Machine) {
			for _, version := range m.Models(model.Name) {
				if version.Version == model.Version {
					made = append(made, &weirv1.MadeModel{Model: model.Name, Version: model.Version, Aliases: version.Aliases, Deployments: version.Deployments})
				}
			}
		})
	}
	return made
}
