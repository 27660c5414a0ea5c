package state

import (
	"fmt"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/loops"
	"github.com/weir-ml/weir/workflow"
)

// The state has only a window of the rows of a large loop (U6 in workflow/DESIGN.md). The leader moves the window: it
// stores finished rows in the blob store, reads the next ones, and proposes a LoopChange.

// WaitingLoop is a large loop that is waiting for a LoopChange.
type WaitingLoop struct {
	// Run is a copy without events, and Step is one of its steps.
	Run  *weirv1.Run
	Step *weirv1.Step
	// Evictable are the rows that should leave the window.
	Evictable []*weirv1.Child
	// Inline lists the names that conditions and loops read; see workflow.LookedAt.
	Inline []string
}

// WaitingLoops returns the large loops that are waiting for a LoopChange.
func (m *Machine) WaitingLoops() (waiting []WaitingLoop) {
	for _, id := range slices.Sorted(maps.Keys(m.awaitingChildren)) {
		if !slices.ContainsFunc(m.run(id).GetSteps(), needsLoopChange) {
			continue
		}
		run := withoutEvents(m.run(id))
		for _, step := range run.Steps {
			if !needsLoopChange(step) {
				continue
			}
			// Steps that must wait for the loop's processes find them through the window.
			evictable := slices.DeleteFunc(loops.Evictable(step.Children, workflow.BestChild(step.Children)), func(row *weirv1.Child) bool {
				return m.isRunAlive(m.run(row.RunId))
			})
			waiting = append(waiting, WaitingLoop{Run: run, Step: step, Evictable: evictable, Inline: m.inlineOutputs(run)})
		}
	}
	return waiting
}

func needsLoopChange(step *weirv1.Step) bool {
	return isActive(step) && loops.NeedsChange(step.Children)
}

func (c change) changeLoop(change *weirv1.LoopChange) error {
	run := c.run(change.GetRunId())
	step := findStep(run, change.GetStep())
	if !loops.IsLarge(step.GetChildren()) || !isActive(step) || step.Attempt != change.Attempt {
		return fmt.Errorf("%w: step %s of run %s is not an active loop", ErrStale, change.GetStep(), change.GetRunId())
	}
	return c.update(run, func() error {
		if err := workflow.ChangeLoop(run, step, change, c.now); err != nil {
			return fmt.Errorf("%w: step %s of run %s: %w", ErrStale, step.Name, run.Id, err)
		}
		return nil
	})
}

// mayStartChild reports whether the concurrency limit of a step allows another child run.
func mayStartChild(step *weirv1.Step) bool {
	if loops.IsLarge(step.Children) {
		return isActive(step) && loops.HasCapacity(step.Children)
	}
	return len(openSlots(step)) > 0
}

// trackQueued records in the row of a large loop whether its run is still waiting for its first step to start. The loop
// creates further runs only as those start.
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

// isNotable reports whether the end of a child run is an event of its parent. A large loop reports only its first
// failures, which would otherwise displace all other events.
func isNotable(children *weirv1.Children, row *weirv1.Child) bool {
	if !loops.IsLarge(children) {
		return len(children.List) > 1
	}
	return row.State == weirv1.RunState_RUN_STATE_FAILED && loops.Count(children).Failed <= loops.KeptFailures
}
