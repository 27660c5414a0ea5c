package lookup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/history"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// AddLatestMetrics overlays on runs the logged values that have not been committed to the state yet.
func (v View) AddLatestMetrics(ctx context.Context, found ...*weirv1.Run) error {
	for _, run := range found {
		if run.GetLogged() == nil {
			continue
		}
		v.finder.mu.Lock()
		_, unsettled := v.finder.unsettled[run.Id]
		v.finder.mu.Unlock()
		if !unsettled {
			continue
		}
		last, err := v.LatestMetrics(ctx, run.Id)
		if err != nil {
			return err
		}
		if run.Logged.Metrics == nil {
			run.Logged.Metrics = make(map[string]*weirv1.LoggedMetric)
		}
		maps.Copy(run.Logged.Metrics, last)
	}
	return nil
}

// LatestMetrics returns the last logged value of each metric of a run.
func (v View) LatestMetrics(ctx context.Context, run string) (map[string]*weirv1.LoggedMetric, error) {
	last := make(map[string]*weirv1.LoggedMetric)
	return last, v.finder.histories.Read(ctx, run, func(h *history.History) error {
		for name, value := range h.Last() {
			last[name] = &weirv1.LoggedMetric{Value: value.Value, Step: value.Step, Time: value.Time}
		}
		return nil
	})
}

// LoggedByStep returns the last value and the summary of each metric that a step has logged with its own token.
func (v View) LoggedByStep(ctx context.Context, run, step string) (map[string]float64, map[string]*weirv1.MetricSummary, error) {
	last, summaries := make(map[string]float64), make(map[string]*weirv1.MetricSummary)
	return last, summaries, v.finder.histories.Read(ctx, run, func(h *history.History) error {
		for name, value := range h.LastOf(step) {
			last[name] = value.Value
		}
		for name, extremes := range h.ExtremesOf(step) {
			lowest, highest := extremes.Bounds()
			summaries[name] = &weirv1.MetricSummary{Lowest: lowest, Highest: highest}
		}
		return nil
	})
}

// MetricSource is a step that has reported metrics, and its run.
type MetricSource struct {
	Run  *weirv1.Run
	Step string
}

// LoggedStep is the pseudo-step that holds the metrics logged through the MLflow API.
const LoggedStep = "logged"

// ReadSeries calls f with the metrics of a step. f must not modify or retain them.
func (v View) ReadSeries(ctx context.Context, from MetricSource, f func(*series.Series) error) error {
	if from.Step == LoggedStep && from.Run.GetLogged() != nil {
		return v.finder.histories.ReadSeries(ctx, from.Run.GetId(), f)
	}
	return v.finder.stepMetrics.Read(ctx, from.Run.GetId(), from.Step, f)
}

// ReadPoints returns up to limit points of a step, from a training step onward, and whether more follow.
func (v View) ReadPoints(ctx context.Context, from MetricSource, first uint64, limit int) (points []series.Point, more bool, err error) {
	if from.Step != LoggedStep || from.Run.GetLogged() == nil {
		return v.finder.stepMetrics.Points(ctx, from.Run.GetId(), from.Step, first, limit)
	}
	err = v.ReadSeries(ctx, from, func(s *series.Series) error {
		points, more = s.Points(first, limit)
		return nil
	})
	return points, more, err
}

// MetricSources returns the sources of a run's metrics by step name. A step that was served from the step cache has the
// metrics of the original run.
func (v View) MetricSources(ctx context.Context, run *weirv1.Run) (map[string]MetricSource, error) {
	ownSteps, err := series.Steps(ctx, v.term.Blobs(), run.Id)
	if err != nil {
		return nil, err
	}
	found := make(map[string]MetricSource)
	for _, name := range ownSteps {
		found[name] = MetricSource{run, name}
	}
	if len(run.GetLogged().GetMetrics()) > 0 {
		found[LoggedStep] = MetricSource{run, LoggedStep}
	}
	for _, step := range run.Steps {
		number, name, reused := strings.Cut(step.ReusedFrom, "/")
		if !reused {
			continue
		}
		sourceRun, err := v.Find(ctx, number)
		if status.Code(err) == codes.NotFound || errors.Is(err, rules.ErrNotFound) {
			continue // The original run was deleted with its metrics.
		} else if err != nil {
			return nil, err
		}
		steps, err := series.Steps(ctx, v.term.Blobs(), sourceRun.Id)
		if err != nil {
			return nil, err
		}
		if slices.Contains(steps, name) {
			found[step.Name] = MetricSource{sourceRun, name}
		}
	}
	return found, nil
}

// takeUnindexed returns and clears the set of runs that must be reindexed.
func (f *Finder) takeUnindexed() map[string]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	unindexed := f.unindexed
	f.unindexed = make(map[string]bool)
	return unindexed
}

// restoreUnindexed puts back the runs that could not be reindexed.
func (f *Finder) restoreUnindexed(unindexed map[string]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.Copy(f.unindexed, unindexed)
}

// NoteLogged records that a run has new logged values, which neither the state nor the index has.
func (f *Finder) NoteLogged(id string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unsettled[id]++
	f.unindexed[id] = true
}

// Unsettled returns the runs with logged values that the state may lack, each with its number of writes so far.
func (f *Finder) Unsettled() map[string]uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.unsettled)
}

// MarkSettled records that the state has the values of a run's first numWrites writes. It reports whether that covers all
// of the run's writes.
func (f *Finder) MarkSettled(id string, numWrites uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.unsettled[id] != numWrites {
		return false
	}
	delete(f.unsettled, id)
	return true
}
