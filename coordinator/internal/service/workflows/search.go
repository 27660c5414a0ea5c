package workflows

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/looppages"
	"github.com/weir-ml/weir/coordinator/internal/ownership"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// searchPollInterval is the time between reads of the metrics of running trials, and between attempts after an error.
	// Polling faster would not help, because processes do not upload their metrics more often.
	searchPollInterval = time.Second
	// minSearchInterval keeps a busy loop in another run from causing a pass over all searches for each of its changes.
	minSearchInterval = 20 * time.Millisecond
	// searchTimeout bounds how long the reads for one search can delay the others.
	searchTimeout = 30 * time.Second
)

// driveSearches commits the results, suggestions and pruning decisions of adaptive searches, until ctx is canceled.
func (c *call) driveSearches(ctx context.Context) {
	var nextPoll time.Time
	for ctx.Err() == nil {
		var open []stateview.OpenSearch
		changed := c.Watch(fsm.TopicChildren, func(m *state.Machine) { open = stateview.OpenSearches(m) })
		if len(open) == 0 {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		polls := !time.Now().Before(nextPoll)
		for _, search := range open {
			if !polls {
				search.Logging = nil
			}
			if err := c.advanceSearch(ctx, search); err != nil && ctx.Err() == nil && !errors.Is(err, rules.ErrStale) {
				c.Logger().Warn("cannot advance a search; retrying", "run", search.RunID, "step", search.Step.Name, "error", err)
			}
		}
		if polls {
			nextPoll = time.Now().Add(searchPollInterval)
		}
		wait.Sleep(ctx, minSearchInterval)
		wait.Until(ctx, changed, nextPoll)
	}
}

// advanceSearch commits the events that are due in a search. An error is temporary.
func (c *call) advanceSearch(ctx context.Context, open stateview.OpenSearch) error {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	step := open.Step
	update := &weirv1.SearchUpdate{RunId: open.RunID, Step: step.Name, Attempt: step.Attempt, HistoryLength: uint32(len(step.Children.Search.History))}
	curves, err := c.readCurves(ctx, open)
	if err != nil {
		return err
	}
	switch original, err := c.originalLoop(ctx, open.Replays, open.RunID, step.Name); {
	case isNotFound(err), errors.Is(err, blob.ErrNotFound):
		update.Problem = "cannot replay the search: the original run was deleted; submit the workflow again to start a new search"
	case err != nil:
		return err
	default:
		if update.Events, err = workflow.NextSearchEvents(step, open.Seed, curves, original); err != nil {
			update.Problem = err.Error()
		}
	}
	if len(update.Events) == 0 && update.Problem == "" {
		return nil
	}
	return c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_UpdateSearch{UpdateSearch: update}})
}

func isNotFound(err error) bool {
	return status.Code(err) == codes.NotFound || errors.Is(err, rules.ErrNotFound)
}

// readCurves returns the pruning metric of the trials in open.Logging, and of those that have just ended.
func (c *call) readCurves(ctx context.Context, open stateview.OpenSearch) (map[int]workflow.Curve, error) {
	pruning := open.Step.Children.Search.Pruning
	curves := make(map[int]workflow.Curve)
	if pruning == nil {
		return nil, nil
	}
	for i, trial := range open.Step.Children.List {
		if trial.Recorded || trial.RunId == "" || (!workflow.RunEnded(trial.State) && !slices.Contains(open.Logging, i)) {
			continue
		}
		curve, err := c.readCurve(ctx, trial.RunId, pruning)
		if err != nil && !isNotFound(err) { // A trial that was deleted has no metrics.
			return nil, fmt.Errorf("read the metrics of run %d: %w", trial.Number, err)
		}
		curves[i] = curve
	}
	return curves, nil
}

// readCurve reads a metric from the step that logs it, or else from what the run has logged with MLflow.
func (c *call) readCurve(ctx context.Context, runID string, pruning *weirv1.Pruning) (curve workflow.Curve, err error) {
	run, err := c.runs().Load(ctx, runID)
	if err != nil {
		return curve, err
	}
	sources, err := c.runs().MetricSources(ctx, run)
	if err != nil {
		return curve, err
	}
	if run.Logged != nil { // The state may not list its metrics yet.
		sources[lookup.LoggedStep] = lookup.MetricSource{Run: run, Step: lookup.LoggedStep}
	}
	for _, name := range []string{pruning.Step, lookup.LoggedStep} {
		source, ok := sources[name]
		if !ok || len(curve.Steps) > 0 {
			continue
		}
		if err := c.runs().ReadSeries(ctx, source, func(s *series.Series) error {
			for step, value := range s.Values(pruning.Metric) {
				curve.Steps = append(curve.Steps, step)
				curve.Values = append(curve.Values, value)
			}
			curve.Logged = append(curve.Logged, s.Metrics()...)
			return nil
		}); err != nil {
			return curve, err
		}
	}
	return curve, nil
}

// originalLoop returns the loop that a step of a run reproduces, or nil if there is none. replays is the id of the
// original top-level run. A child run corresponds to the child in the same slot of the original.
func (c *call) originalLoop(ctx context.Context, replays, runID, step string) (*weirv1.Children, error) {
	if replays == "" {
		return nil, nil
	}
	run, err := c.runs().Load(ctx, runID)
	if err != nil {
		return nil, err
	}
	originalID := replays
	if slot := strings.Split(run.Parent, "/"); len(slot) == 3 {
		outer, err := c.originalLoop(ctx, replays, slot[0], slot[1])
		if err != nil {
			return nil, err
		}
		index, _ := strconv.Atoi(slot[2]) // The state has checked the slot.
		if originalID, err = c.childID(ctx, replays, outer, index); err != nil || originalID == "" {
			return nil, err
		}
	}
	original, err := c.runs().Load(ctx, originalID)
	for _, s := range original.GetSteps() {
		if s.Name == step {
			return s.Children, nil
		}
	}
	return nil, err
}

// childID returns the id of the child run in a slot of a loop, or "" if there is none. The loop may be nil, and belongs
// to the run rootID or to one of its descendants.
func (c *call) childID(ctx context.Context, rootID string, loop *weirv1.Children, index int) (id string, err error) {
	root, err := c.runs().Load(ctx, rootID)
	if err != nil {
		return "", err
	}
	err = looppages.New(ownership.StoreOfRun(c.Term, root)).Rows(ctx, loop, index, false, func(row *weirv1.Child) bool {
		id = row.RunId
		return false
	})
	return id, err
}
