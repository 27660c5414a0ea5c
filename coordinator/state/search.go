package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// OpenSearch is a step whose adaptive search is in progress.
type OpenSearch struct {
	RunID string
	Seed  uint64
	Step  *weirv1.Step
	// Replays is Run.replays of the top-level run.
	Replays string
	// Logging holds the indexes of the running trials that may have logged the metric by which the search prunes.
	Logging []int
}

func isSearching(step *weirv1.Step) bool { return isActive(step) && workflow.Searching(step.Children) }

// OpenSearches returns copies of the searches that are in progress.
func (m *Machine) OpenSearches() []OpenSearch {
	var open []OpenSearch
	for _, id := range slices.Sorted(maps.Keys(m.awaitingChildren)) {
		run := m.run(id)
		for _, step := range run.GetSteps() {
			if !isSearching(step) {
				continue
			}
			o := OpenSearch{RunID: id, Seed: run.Seed, Step: proto.CloneOf(step), Replays: m.rootRun(run).GetReplays()}
			for i, trial := range step.Children.List {
				if trial.State != weirv1.RunState_RUN_STATE_RUNNING {
					continue
				}
				logger := findStep(m.run(trial.RunId), step.Children.Search.Pruning.GetStep())
				if logger != nil && (logger.State == weirv1.StepState_STEP_STATE_RUNNING || workflow.StepEnded(logger.State)) {
					o.Logging = append(o.Logging, i)
				}
			}
			open = append(open, o)
		}
	}
	return open
}

// updateSearch appends events to the history of a search, and stops the trials that they prune.
func (c change) updateSearch(update *weirv1.SearchUpdate) error {
	run := c.run(update.GetRunId())
	step := findStep(run, update.GetStep())
	if step == nil || !isSearching(step) || step.Attempt != update.Attempt || len(step.Children.Search.History) != int(update.HistoryLength) {
		return fmt.Errorf("%w: the search of step %s of run %s has changed", ErrStale, update.GetStep(), update.GetRunId())
	}
	return c.update(run, func() (problems error) {
		if update.Problem != "" {
			return workflow.FailStep(run, step.Name, &weirv1.Failure{Step: step.Name, Attempt: step.Attempt, Message: update.Problem}, c.now)
		}
		for _, event := range update.Events {
			if err := workflow.ApplySearchEvent(step.Children, event); err != nil {
				return errors.Join(problems, fmt.Errorf("%w: step %s of run %s: %w", ErrStale, step.Name, run.Id, err))
			}
			trial := step.Children.List[event.Trial]
			if event.Reason != "" {
				c.emitStep(run, step, c.phrase.Child(step, trial))
			}
			if child := c.run(trial.RunId); trial.Pruned && child != nil {
				child.Pruned = trial.Reason
				c.touch(child)
				problems = errors.Join(problems, c.cancel(child.Id))
			}
		}
		return problems
	})
}
