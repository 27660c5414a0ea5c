package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/loops"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A step that consists of child runs has one slot per run, and all slots are open when the step is queued. The leader
// compiles a run for each open slot, because its input values are known only then, and proposes it. A proposal that
// still matches an open slot becomes an ordinary run that references its parent. The parent keeps a summary of each
// child, and the step finishes when all children have.

// OpenStep is a step that is waiting for child runs.
type OpenStep struct {
	// Parent is the step's run, and Origin is its top-level ancestor. Neither includes events.
	Parent, Origin *weirv1.Run
	Step           string
	// Slots are the indexes of the open slots that may start now.
	Slots []int
	// Previous holds, by slot, the existing runs that must be resumed instead of created.
	Previous map[int]*weirv1.Run
}

// OpenSteps returns the steps that are waiting for child runs, with at most limit slots in total.
func (m *Machine) OpenSteps(limit int) []OpenStep {
	var open []OpenStep
	for _, id := range slices.Sorted(maps.Keys(m.awaitingChildren)) {
		run := m.run(id)
		for _, step := range run.GetSteps() {
			slots := openSlots(step)
			if slots = slots[:min(len(slots), limit)]; len(slots) == 0 {
				continue
			}
			limit -= len(slots)
			o := OpenStep{Parent: withoutEvents(run), Origin: withoutEvents(m.rootRun(run)), Step: step.Name, Slots: slots, Previous: make(map[int]*weirv1.Run)}
			for _, i := range slots {
				// The rows of a step that was reused from another run name the children of that run.
				previous := m.run(loops.Row(step.Children, i).RunId)
				if strings.HasPrefix(previous.GetParent(), id+"/") {
					o.Previous[i] = withoutEvents(previous)
				}
			}
			open = append(open, o)
		}
	}
	return open
}

// withoutEvents returns a copy of a run without its events.
func withoutEvents(run *weirv1.Run) *weirv1.Run {
	if run == nil {
		return nil
	}
	shallow := new(weirv1.Run)
	run.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if field.Name() != "events" {
			shallow.ProtoReflect().Set(field, value)
		}
		return true
	})
	return proto.CloneOf(shallow)
}

// openSlots returns the slots of a step whose child runs may start now, within its concurrency limit.
func openSlots(step *weirv1.Step) []int {
	if step.Children == nil || !isActive(step) {
		return nil
	}
	if loops.IsLarge(step.Children) {
		return loops.Open(step.Children)
	}
	var open []int
	running := 0
	for i, child := range step.Children.List {
		switch child.State {
		case weirv1.RunState_RUN_STATE_PENDING:
			if !workflow.AwaitsValues(step.Children, child) {
				open = append(open, i)
			}
		case weirv1.RunState_RUN_STATE_RUNNING:
			running++
		}
	}
	if limit := int(step.Children.AtMost); limit > 0 {
		open = open[:min(len(open), max(limit-running, 0))]
	}
	return open
}

// rootRun returns the top-level ancestor of a run, or nil if that is not in the state.
func (m *Machine) rootRun(run *weirv1.Run) *weirv1.Run {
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
	step := findStep(run, names[1])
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
	if slot == nil || slot.State != weirv1.RunState_RUN_STATE_PENDING || !mayStartChild(step) || workflow.AwaitsValues(step.Children, slot) {
		return fmt.Errorf("%w: %s is not waiting for a child run", ErrStale, child.GetParent())
	}
	switch begin := child.Begin.(type) {
	case *weirv1.ChildRun_Run:
		if begin.Run.GetParent() != child.Parent {
			return fmt.Errorf("%w: run %s does not belong to %s", ErrInvalid, begin.Run.GetId(), child.Parent)
		}
		if begin.Run.Fraction != workflow.Fraction(step.Children, slot) {
			return fmt.Errorf("%w: run %s belongs to a different round of %s", ErrStale, begin.Run.Id, child.Parent)
		}
		previousID := slot.RunId
		slot.RunId, slot.Number = begin.Run.Id, c.state.LastRunNumber+1
		if err := c.submit(begin.Run); err != nil {
			slot.RunId, slot.Number = previousID, 0
			return err
		}
	case *weirv1.ChildRun_Retry:
		if begin.Retry.GetRunId() != slot.RunId {
			return fmt.Errorf("%w: the child run of %s is not %s", ErrStale, child.Parent, begin.Retry.GetRunId())
		}
		if err := c.resumeChild(begin.Retry, workflow.Fraction(step.Children, slot)); err != nil {
			return err
		}
	case *weirv1.ChildRun_Problem:
		slot.State, slot.Reason = weirv1.RunState_RUN_STATE_FAILED, begin.Problem
		return c.update(parent, func() error { return nil })
	default:
		return fmt.Errorf("%w: no child run specified for %s", ErrInvalid, child.Parent)
	}
	return nil
}

// resumeChild restarts an existing child run with the fraction of training that its round calls for.
func (c change) resumeChild(retry *weirv1.RunRetry, fraction uint32) error {
	run := c.run(retry.RunId)
	if run == nil {
		return fmt.Errorf("%w: run %s", ErrNotFound, retry.RunId)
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
	if Rule(parent.LogFormat) >= RuleStandingDecisions && run.State == weirv1.RunState_RUN_STATE_SUCCEEDED && slices.ContainsFunc(run.Steps, workflow.SkippedApproval) {
		step.SkippedApproval = true
	}
	if !isActive(step) {
		c.touch(parent)
		return nil
	}
	return c.update(parent, func() error {
		if step.State == weirv1.StepState_STEP_STATE_QUEUED {
			return workflow.StartStep(parent, step.Name, c.now)
		}
		if workflow.RunEnded(run.State) && isNotable(step.Children, slot) {
			c.emitStep(parent, step, c.phrase.Child(step, slot))
		}
		return nil
	})
}

// endChildren cancels the child runs of a step that has finished or is about to be retried.
func (c change) endChildren(step *weirv1.Step) error {
	var problems error
	if step.Children == nil || isActive(step) {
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
	if workflow.RunEnded(run.State) {
		return
	}
	if slices.ContainsFunc(run.Steps, func(s *weirv1.Step) bool { return isSearching(s) || needsLoopChange(s) || len(openSlots(s)) > 0 }) {
		m.awaitingChildren[run.Id] = true
	}
	if slices.ContainsFunc(run.Steps, isQueuedDeploy) || slices.ContainsFunc(run.Steps, isSwitching) {
		m.awaitingLeader[run.Id] = true
	}
	if deadline := deadlineOf(run); !deadline.IsZero() {
		m.deadlines[run.Id] = deadline
	}
}

// NextDeadline returns the run with the earliest deadline, and that deadline. runID is empty if no run has one.
func (m *Machine) NextDeadline() (runID string, at time.Time) {
	for id, other := range m.deadlines {
		if runID == "" || other.Before(at) || other.Equal(at) && id < runID {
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
		return fmt.Errorf("%w: run %s", ErrStale, id)
	}
	return c.update(run, func() error { return nil })
}
