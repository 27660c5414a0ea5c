package state

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/job/exact"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
)

// A step that consists of child runs has one slot per run, and all slots are open when the step is queued. The leader
// then compiles and proposes a run for each open slot; the input values are not known earlier. A proposal that still
// matches an open slot becomes an ordinary run that references its parent. The parent keeps a summary of each child, and
// the step finishes when all children have finished.

// RootRun returns the top-level ancestor of a run, or nil if that is not in the state.
func (m *Machine) RootRun(run *weirv1.Run) *weirv1.Run {
	for run != nil && run.Parent != "" {
		parent, _, _ := strings.Cut(run.Parent, "/")
		run = m.run(parent)
	}
	return run
}

// childSlot resolves a Run.Parent value, "<run>/<step>/<index>". It returns nils if the slot does not exist.
func (m *Machine) childSlot(parent string) (*weirv1.Run, *weirv1.Step, *weirv1.Child) {
	names := strings.Split(parent, "/")
	if len(names) != 3 {
		return nil, nil, nil
	}
	run := m.run(names[0])
	step := proc.FindStep(run, names[1])
	index, err := strconv.Atoi(names[2])
	row := loops.Row(step.GetChildren(), index)
	if err != nil || row == nil {
		return nil, nil, nil
	}
	return run, step, row
}

// startChildren starts child runs in open slots and skips stale proposals. It fails only if no run was started.
func (c change) startChildren(list []*weirv1.ChildRun) error {
	var problems error
	started := 0
	for _, child := range list {
		if err := c.startChild(child); err != nil {
			problems = errors.Join(problems, err)
		} else {
			started++
		}
	}
	if started > 0 {
		return nil
	}
	return problems
}

func (c change) startChild(child *weirv1.ChildRun) error {
	parent, step, slot := c.childSlot(child.GetParent())
	if slot == nil || slot.State != weirv1.RunState_RUN_STATE_PENDING || !proc.MayStartChild(step) || workflow.AwaitsValues(step.Children, slot) {
		return fmt.Errorf("%w: %s is not waiting for a child run", rules.ErrStale, child.GetParent())
	}
	switch begin := child.Begin.(type) {
	case *weirv1.ChildRun_Run:
		if begin.Run.GetParent() != child.Parent {
			return fmt.Errorf("%w: run %s does not belong to %s", rules.ErrInvalid, begin.Run.GetId(), child.Parent)
		}
		if begin.Run.Fraction != workflow.Fraction(step.Children, slot) {
			return fmt.Errorf("%w: run %s belongs to a different round of %s", rules.ErrStale, begin.Run.Id, child.Parent)
		}
		previousID := slot.RunId
		slot.RunId, slot.Number = begin.Run.Id, c.state.LastRunNumber+1
		if err := c.submit(begin.Run); err != nil {
			slot.RunId, slot.Number = previousID, 0
			return err
		}
	case *weirv1.ChildRun_Retry:
		if begin.Retry.GetRunId() != slot.RunId {
			return fmt.Errorf("%w: the child run of %s is not %s", rules.ErrStale, child.Parent, begin.Retry.GetRunId())
		}
		if err := c.resumeChild(begin.Retry, workflow.Fraction(step.Children, slot)); err != nil {
			return err
		}
	case *weirv1.ChildRun_Problem:
		slot.State = weirv1.RunState_RUN_STATE_FAILED
		slot.Reason = begin.Problem
		return c.update(parent, func() error { return nil })
	default:
		return fmt.Errorf("%w: no child run specified for %s", rules.ErrInvalid, child.Parent)
	}
	return nil
}

// resumeChild restarts an existing child run with the fraction of training that its round calls for.
func (c change) resumeChild(retry *weirv1.RunRetry, fraction uint32) error {
	run := c.run(retry.RunId)
	if run == nil {
		return fmt.Errorf("%w: run %s", rules.ErrNotFound, retry.RunId)
	}
	oldFraction := run.Fraction
	run.Fraction = fraction
	err := c.retry(retry)
	if err != nil {
		run.Fraction = oldFraction
	}
	return err
}

// reportToParent updates the summary of a child run in its parent step, and advances the parent.
func (c change) reportToParent(run *weirv1.Run) error {
	if run.Parent == "" {
		return nil
	}
	parent, step, slot := c.childSlot(run.Parent)
	c.trackQueued(parent, step, slot, run)
	if slot == nil || slot.RunId != run.Id || slot.State == run.State || step.State == weirv1.StepState_STEP_STATE_SUCCEEDED {
		return nil // A succeeded step keeps its summaries, because later steps have used its choice.
	}
	if run.Fraction != workflow.Fraction(step.Children, slot) {
		return nil // A user retried an earlier round, and the slot is waiting for a later one.
	}
	if slot.Pruned {
		return nil // The decision is final, even if the run finishes first or is retried.
	}
	workflow.Report(step, slot, run)
	inheritsSkips := rules.Rule(parent.LogFormat) >= rules.StandingDecisions
	if inheritsSkips && run.State == weirv1.RunState_RUN_STATE_SUCCEEDED && slices.ContainsFunc(run.Steps, workflow.SkippedApproval) {
		step.SkippedApproval = true
	}
	if run.State == weirv1.RunState_RUN_STATE_SUCCEEDED && run.NotExact != "" && step.NotExact == nil {
		step.NotExact = &weirv1.NotExact{Message: exact.Inherited(run.Number, run.NotExact)}
		parent.NotExact = exact.OfRun(parent)
	}
	if !proc.IsActive(step) {
		c.touch(parent)
		return nil
	}
	return c.update(parent, func() error {
		c.warnOfScore(parent, step, run)
		if step.State == weirv1.StepState_STEP_STATE_QUEUED {
			return workflow.StartStep(parent, step.Name, c.now)
		}
		if workflow.RunEnded(run.State) && proc.IsNotable(step.Children, slot) {
			c.emitStep(parent, step, c.phrase.Child(step, slot))
		}
		return nil
	})
}

// endChildren cancels the child runs of a step that has finished or is about to be retried.
func (c change) endChildren(step *weirv1.Step) error {
	var problems error
	if step.Children == nil || proc.IsActive(step) {
		return nil
	}
	for _, child := range step.Children.List {
		switch child.State {
		case weirv1.RunState_RUN_STATE_PENDING:
			child.State = weirv1.RunState_RUN_STATE_CANCELLED
		case weirv1.RunState_RUN_STATE_RUNNING:
			if c.run(child.RunId) != nil {
				problems = errors.Join(problems, c.cancel(child.RunId))
			}
		}
	}
	return problems
}

// trackPending records the work that the leader must initiate for a run: starting child runs, checking deploy steps and
// enforcing deadlines.
func (m *Machine) trackPending(run *weirv1.Run) {
	delete(m.awaitingChildren, run.Id)
	delete(m.deadlines, run.Id)
	delete(m.awaitingLeader, run.Id)
	m.trackTurns(run)
	if workflow.RunEnded(run.State) {
		return
	}
	if slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool {
		return proc.IsSearching(s) || proc.NeedsLoopChange(s) || len(proc.OpenSlots(s)) > 0
	}) {
		m.awaitingChildren[run.Id] = true
	}
	if slices.ContainsFunc(run.Steps, deploy.IsQueued) || slices.ContainsFunc(run.Steps, deploy.IsSwitching) {
		m.awaitingLeader[run.Id] = true
	}
	if deadline := proc.DeadlineOf(run); !deadline.IsZero() {
		m.deadlines[run.Id] = deadline
	}
}

// NextDeadline returns the run with the earliest deadline, and that deadline. runID is empty if no run has one.
func (m *Machine) NextDeadline() (runID string, at time.Time) {
	for id, other := range m.deadlines {
		if runID == "" || other.Before(at) || (other.Equal(at) && id < runID) {
			runID, at = id, other
		}
	}
	return runID, at
}

// tick advances a run to the entry's time, which enforces its deadlines. The state machine has no clock, so the leader
// proposes a tick when one is due.
func (c change) tick(id string) error {
	run := c.run(id)
	if run == nil || workflow.RunEnded(run.State) {
		return fmt.Errorf("%w: run %s", rules.ErrStale, id)
	}
	return c.update(run, func() error { return nil })
}

// The state has only a window of the rows of a large loop (U6 in workflow/DESIGN.md). The leader moves the window: it
// stores finished rows in the blob store, reads the next ones, and proposes a LoopChange.

func (c change) changeLoop(change *weirv1.LoopChange) error {
	run := c.run(change.GetRunId())
	step := proc.FindStep(run, change.GetStep())
	if !loops.IsLarge(step.GetChildren()) || !proc.IsActive(step) || step.Attempt != change.Attempt {
		return fmt.Errorf("%w: step %s of run %s is not an active loop", rules.ErrStale, change.GetStep(), change.GetRunId())
	}
	return c.update(run, func() error {
		if err := workflow.ChangeLoop(run, step, change, c.now); err != nil {
			return fmt.Errorf("%w: step %s of run %s: %w", rules.ErrStale, step.Name, run.Id, err)
		}
		return nil
	})
}

// trackQueued records, in a row of a large loop, whether the row's run is still waiting for its first step to start. The
// loop creates further runs only as the waiting runs start.
func (c change) trackQueued(parent *weirv1.Run, step *weirv1.Step, row *weirv1.Child, run *weirv1.Run) {
	if row == nil || row.RunId != run.Id || !loops.IsLarge(step.Children) {
		return
	}
	started := workflow.RunEnded(run.State) ||
		slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return s.State == weirv1.StepState_STEP_STATE_RUNNING })
	if queued := !started && (row.Queued || row.State == weirv1.RunState_RUN_STATE_PENDING); queued != row.Queued {
		row.Queued = queued
		c.touch(parent)
		c.trackPending(parent)
	}
}

// updateSearch appends events to the history of a search, and stops the trials that they prune.
func (c change) updateSearch(update *weirv1.SearchUpdate) error {
	run := c.run(update.GetRunId())
	step := proc.FindStep(run, update.GetStep())
	if step == nil || !proc.IsSearching(step) || step.Attempt != update.Attempt || len(step.Children.Search.History) != int(update.HistoryLength) {
		return fmt.Errorf("%w: the search of step %s of run %s has changed", rules.ErrStale, update.GetStep(), update.GetRunId())
	}
	return c.update(run, func() (problems error) {
		if update.Problem != "" {
			return workflow.FailStep(run, step.Name, &weirv1.Failure{Step: step.Name, Attempt: step.Attempt, Message: update.Problem}, c.now)
		}
		for _, event := range update.Events {
			if err := workflow.ApplySearchEvent(step.Children, event); err != nil {
				return errors.Join(problems, fmt.Errorf("%w: step %s of run %s: %w", rules.ErrStale, step.Name, run.Id, err))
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
