package workflows

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/code"
	"github.com/weir-ml/weir/workflow/loops"
	"google.golang.org/protobuf/proto"
)

// maxChildren limits the child runs that one entry starts.
const maxChildren = 50

// startChildren compiles and commits child runs as their steps become ready, until ctx is canceled.
func (c *call) startChildren(ctx context.Context) {
	for ctx.Err() == nil {
		var open []stateview.OpenStep
		changed := c.Watch(fsm.TopicChildren, func(m *state.Machine) { open = stateview.OpenSteps(m, maxChildren) })
		if len(open) == 0 {
			wait.Until(ctx, changed, time.Time{})
			continue
		}
		children := new(weirv1.ChildRuns)
		for _, step := range open {
			for _, slot := range step.Slots {
				children.Runs = append(children.Runs, c.child(ctx, step, slot))
			}
		}
		if err := c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_ChildRuns{ChildRuns: children}}); err != nil {
			c.Logger().Debug("child runs rejected", "error", err)
			wait.Until(ctx, nil, time.Now().Add(consensus.RetryInterval))
		}
	}
}

// child returns the new run or the retry for one open slot of a step. A compile error fails only that child.
func (c *call) child(ctx context.Context, open stateview.OpenStep, index int) *weirv1.ChildRun {
	position := slices.IndexFunc(open.Parent.Steps, func(s *weirv1.Step) bool { return s.Name == open.Step })
	step := open.Parent.Steps[position] // An open step is always a step of its parent.
	child := &weirv1.ChildRun{Parent: fmt.Sprintf("%s/%s/%d", open.Parent.Id, open.Step, index)}
	if previous := open.Previous[index]; previous != nil {
		names := &nameResolver{call: c.forTeam(access.TeamName(previous.Team)), known: slices.Concat(previous.Names, open.Origin.GetNames())}
		compiled, err := workflow.CompileRun(previous, open.Origin, names.find)
		if err == nil {
			retry := &weirv1.RunRetry{RunId: previous.Id, Steps: compiled.Steps()}
			if previous.Fraction != workflow.Fraction(step.Children, loops.Row(step.Children, index)) {
				retry.Step = workflow.TrainingOf(retry.Steps) // It finished the budget of an earlier halving round.
			}
			// A run that succeeded in a separate retry has nothing to resume, so the slot gets a new run.
			if previous.State != weirv1.RunState_RUN_STATE_SUCCEEDED || retry.Step != "" {
				child.Begin = &weirv1.ChildRun_Retry{Retry: retry}
				return child
			}
		}
	}
	run, err := c.newChild(ctx, open, step, index)
	if err != nil {
		child.Begin = &weirv1.ChildRun_Problem{Problem: err.Error()}
	} else {
		child.Begin = &weirv1.ChildRun_Run{Run: run}
	}
	return child
}

func (c *call) newChild(ctx context.Context, open stateview.OpenStep, step *weirv1.Step, index int) (*weirv1.Run, error) {
	if open.Origin == nil {
		return nil, errors.New("cannot create the child run: its top-level run no longer exists")
	}
	if step.Replayed != nil {
		return c.replayChild(ctx, open.Parent, step)
	}
	run, err := workflow.NewChild(open.Parent, step, index)
	if err != nil {
		return nil, err
	}
	if run.Id, err = lookup.NewRunID(); err != nil {
		return nil, err
	}
	resolver := &nameResolver{call: c.forTeam(access.TeamName(open.Parent.Team)), known: slices.Concat(open.Parent.Names, open.Origin.Names)}
	compiled, err := workflow.CompileRun(run, open.Origin, resolver.find)
	if err == nil {
		err = compiled.CheckLocks(open.Parent.Code)
	}
	if err != nil {
		return nil, err
	}
	compiled.Fill(run)
	run.Names = resolver.used
	run.User, run.Tags = open.Parent.User, open.Parent.Tags
	passFaults(step, index, run)
	inheritFiles(run, open.Parent)
	return run, nil
}

// enforceTimeouts commits a tick whenever a run's deadline passes, until ctx is canceled. The state machine has no
// clock of its own.
func (c *call) enforceTimeouts(ctx context.Context) {
	for ctx.Err() == nil {
		var id string
		var deadline time.Time
		changed := c.Watch(fsm.TopicTimeouts, func(m *state.Machine) { id, deadline = m.NextDeadline() })
		if id == "" || deadline.After(time.Now()) {
			wait.Until(ctx, changed, deadline)
			continue
		}
		if err := c.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Tick{Tick: id}}); err != nil {
			wait.Until(ctx, nil, time.Now().Add(consensus.RetryInterval))
		}
	}
}

// inheritFiles gives a child run the files and code of its parent.
func inheritFiles(run, parent *weirv1.Run) {
	run.Files = parent.Files
	run.FileList = parent.FileList
	run.Packs = parent.Packs
	run.OwnFolders, run.Code = parent.OwnFolders, code.ForChild(parent.Code)
}

// passFaults copies to a child run the injected faults of its step that are addressed to it.
func passFaults(step *weirv1.Step, index int, child *weirv1.Run) {
	for _, fault := range step.Faults {
		name, ok := strings.CutPrefix(fault.Step, fmt.Sprintf("%s/%d/", step.Name, index))
		if !ok {
			continue
		}
		fault = proto.CloneOf(fault)
		fault.Step = name
		for _, childStep := range child.Steps {
			if childStep.Name == firstStep(fault) {
				childStep.Faults = append(childStep.Faults, fault)
			}
		}
	}
}
