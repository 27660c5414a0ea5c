package coordinator

import (
	"context"
	"maps"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/liveness"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/taskid"
)

// loggedMetricsTimeout bounds how long the blob store can hold up the reports of a node, which include its heartbeats.
const loggedMetricsTimeout = 2 * time.Second

// recordStatuses commits the statuses that an agent has reported.
func (l *leaderState) recordStatuses(ctx context.Context, statuses []*weirv1.TaskStatus) error {
	readCtx, cancel := context.WithTimeout(ctx, loggedMetricsTimeout)
	defer cancel()
	for _, s := range statuses {
		l.takeProgress(s)
		if s.State != weirv1.TaskState_TASK_STATE_RUNNING {
			l.addLoggedMetrics(readCtx, s)
		}
		series.LimitLast(s.Metrics)
		if cas.CheckDigest(s.Hyperparameters) != nil {
			s.Hyperparameters = ""
		}
		l.addLastStep(s)
		maps.DeleteFunc(s.MetricSummaries, func(name string, _ *weirv1.MetricSummary) bool {
			_, hasValue := s.Metrics[name]
			return !hasValue
		})
	}
	return liveness.RecordStatuses(ctx, l.Term, statuses...)
}

// takeProgress moves the progress of a script from its status to the tracker. An exit clears it.
func (l *leaderState) takeProgress(s *weirv1.TaskStatus) {
	report := s.Progress
	s.Progress = nil
	if report == nil {
		return
	}
	if s.State != weirv1.TaskState_TASK_STATE_RUNNING {
		report = new(weirv1.Progress)
	}
	isScript := false
	l.View(func(m *state.Machine) {
		o, err := m.FindTask(s.TaskId)
		isScript = err == nil && o.Step.GetReproducible()
	})
	if isScript {
		l.progress.Record(s.TaskId, report)
	}
}

// addLastStep adds the step of a training job to the exit of a process that it has lost. The curves cannot show it later, because a
// rollback replaces their points.
func (l *leaderState) addLastStep(s *weirv1.TaskStatus) {
	id, err := taskid.Parse(s.TaskId)
	if err != nil || id.Role == weirv1.Role_ROLE_COMMAND || s.State != weirv1.TaskState_TASK_STATE_LOST || s.Exit == nil {
		return
	}
	isTraining := false
	l.View(func(m *state.Machine) {
		o, err := m.FindTask(s.TaskId)
		isTraining = err == nil && o.Step != nil && proc.IsTraining(o.Step)
	})
	for _, report := range l.progress.Reports(id.Run) {
		if isTraining && report.Step == id.Step {
			s.Exit.LastStep = report.Version
		}
	}
}

// addLoggedMetrics adds what a command has logged with MLflow to the final status of its rank 0.
func (l *leaderState) addLoggedMetrics(ctx context.Context, s *weirv1.TaskStatus) {
	id, err := taskid.Parse(s.TaskId)
	if err != nil || id.Role != weirv1.Role_ROLE_COMMAND || id.Index > 0 {
		return
	}
	hasLogged := false
	l.View(func(m *state.Machine) { hasLogged = m.RunByID(id.Run).GetLogged() != nil })
	if !hasLogged {
		return
	}
	logged, summaries, err := l.runs().LoggedByStep(ctx, id.Run, id.Step)
	if err != nil {
		l.Logger().Warn("the results of a step lack its MLflow metrics", "task", s.TaskId, "error", err)
		return
	}
	maps.Copy(logged, s.Metrics)
	s.Metrics = logged
	maps.Copy(summaries, s.MetricSummaries)
	s.MetricSummaries = summaries
}
