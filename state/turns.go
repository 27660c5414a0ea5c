package state

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// Runs that continue a name and publish to it take turns (V18). A run that cannot have its turns at once starts no step.
// When it is first in line, the leader resolves its names again, and proposes a TurnStart.

// trackTurns records whether a run belongs to the line.
func (m *Machine) trackTurns(run *weirv1.Run) {
	if run.Unlearned || len(openTurns(run)) > 0 {
		m.inLine[run.Id] = true
	} else {
		delete(m.inLine, run.Id)
	}
}

// Line returns the runs of all teams that have an open turn, wait for one, or have failed during one. They are read-only.
func (m *Machine) Line() (line chain.Line) {
	for id := range m.inLine {
		line = append(line, m.lookup.runs[id].run)
	}
	slices.SortFunc(line, chain.Compare)
	return line
}

func openTurns(run *weirv1.Run) (open []*weirv1.Turn) {
	for _, turn := range run.Turns {
		if chain.IsOpen(run, turn) {
			open = append(open, turn)
		}
	}
	return open
}

// OutdatedTurns returns the turns of a run whose names it must resolve again, because they have moved. A fork keeps the
// versions of its parent, and a run that has published keeps those from which it did.
func (m *Machine) OutdatedTurns(run *weirv1.Run) (outdated []*weirv1.Turn) {
	for _, turn := range openTurns(run) {
		if len(turn.Originals) == 0 && !turn.Published && m.aliasName(turn.Model, turn.Alias).Version.GetVersion() != turn.Version {
			outdated = append(outdated, turn)
		}
	}
	return outdated
}

// requestTurns gives a run that is submitted or retried its turns, or makes it wait for them.
func (c change) requestTurns(run *weirv1.Run) {
	if len(openTurns(run)) == 0 {
		return
	}
	ahead, turn := c.Line().Ahead(run)
	run.AwaitsTurn = ahead != nil || workflow.Withheld(run) || len(c.OutdatedTurns(run)) > 0
	if ahead != nil && run.DeadlineAt != nil && !c.now.Before(run.DeadlineAt.AsTime()) {
		run.Failure = &weirv1.Failure{Message: missedTurn(run, ahead, turn)}
	}
}

// startTurn lets the run that is first in line proceed.
func (c change) startTurn(start *weirv1.TurnStart) error {
	run := c.run(start.GetRunId())
	if !run.GetAwaitsTurn() || workflow.Withheld(run) {
		return fmt.Errorf("%w: run %s is not waiting for its turn", rules.ErrStale, start.GetRunId())
	}
	if ahead, _ := c.Line().Ahead(run); ahead != nil {
		return fmt.Errorf("%w: run %d has its turn before run %d", rules.ErrStale, ahead.Number, run.Number)
	}
	if err := c.checkSteps(start.Steps); err != nil {
		return fmt.Errorf("%w: run %s: %w", rules.ErrInvalid, run.Id, err)
	}
	added := &weirv1.Run{Number: run.Number}
	added.Names = slices.DeleteFunc(slices.Clone(start.Names), func(use *weirv1.NameUse) bool { return HasVersionOf(run.Names, use) })
	if err := c.checkNames(added); err != nil {
		return err
	}
	return c.update(run, func() error {
		before, outdated := slices.Clone(run.Steps), c.OutdatedTurns(run)
		if err := workflow.StartTurn(run, start.Steps, start.Changed); err != nil {
			return fmt.Errorf("%w: %w", rules.ErrInvalid, err)
		}
		for _, turn := range outdated {
			turn.Version = c.aliasName(turn.Model, turn.Alias).Version.GetVersion() // unless the run no longer reads the name
			if i := slices.IndexFunc(start.Names, func(use *weirv1.NameUse) bool { return workflow.IsNameOfTurn(use, turn) }); i >= 0 {
				turn.Version = start.Names[i].Version
			}
		}
		run.Names = start.Names
		c.recordUses(added)
		for _, name := range start.Changed {
			delete(run.Continuations, name)
		}
		if run.TimeoutMs > 0 && run.StartedAt != nil {
			run.StartedAt = c.timestamp()
		}
		c.keepOutputs(run, before, nil)
		c.rememberSettings(before, run.Steps)
		c.rememberRecords(run, before, &weirv1.RunRetry{Changed: start.Changed})
		return nil
	})
}

// settleTurns handles the turns of a run that were open before an update, and have ended in it (V19).
func (c change) settleTurns(run *weirv1.Run, before []*weirv1.Turn) {
	if len(openTurns(run)) == 0 {
		run.AwaitsTurn = false
	}
	for _, turn := range before {
		switch {
		case chain.IsOpen(run, turn):
		case chain.IsBroken(run, turn):
			run.Unlearned = run.Unlearned || c.owesRecords(run, turn)
		case turn.Published || slices.ContainsFunc(run.Steps, hasTrained): // Its warm start has found the records of those runs.
			for _, failed := range c.Line().Unlearned(run, turn) {
				c.forgiveRun(c.run(failed.Id))
			}
		}
	}
}

func hasTrained(step *weirv1.Step) bool {
	return proc.IsTraining(step) && step.State == weirv1.StepState_STEP_STATE_SUCCEEDED
}

// owesRecords reports whether a run whose turn has ended without a move stops its successors. A user who cancels a run
// drops its records. A user who submits a run sees it fail, so only its valid records of an existing chain count, unless
// another run was already waiting.
func (c change) owesRecords(run *weirv1.Run, turn *weirv1.Turn) bool {
	if run.Cancelling || run.State == weirv1.RunState_RUN_STATE_CANCELLED || len(turn.Originals) > 0 {
		return false
	}
	isSuccessor := func(other *weirv1.Run) bool {
		return other.Id != run.Id && other.AwaitsTurn && chain.TurnOn(other, turn.Model, turn.Alias) != nil
	}
	return run.Schedule != "" || (turn.Version != 0 && trainingData(run, turn) != "") || slices.ContainsFunc(c.Line(), isSuccessor)
}

// forgiveRun makes a failed run stop no successor.
func (c change) forgiveRun(run *weirv1.Run) {
	run.Unlearned = false
	c.trackTurns(run)
	c.touch(run)
}

// failStalledTurns is called at each scheduled time. It fails the runs of the schedule that have waited since an earlier one
// for a run that itself waits for a user or a rollout, because no failure would otherwise report that the chain has stalled.
func (c change) failStalledTurns(s *weirv1.Schedule) error {
	run := c.run(s.RunId)
	if run == nil || len(openTurns(run)) == 0 {
		return nil
	}
	if !run.AwaitsTurn {
		for _, firing := range s.Waiting {
			if c.IsCurrentFiring(firing) && awaitsDecision(run) {
				firing.DeadlineAt = c.timestamp()
			}
		}
		return nil
	}
	ahead, turn := c.Line().Ahead(run)
	if ahead == nil || !awaitsDecision(ahead) {
		return nil
	}
	return c.update(run, func() error {
		run.DeadlineAt, run.Failure = c.timestamp(), &weirv1.Failure{Message: missedTurn(run, ahead, turn)}
		return nil
	})
}

// awaitsDecision reports whether a run waits for an approval, or for the end of a rollout.
func awaitsDecision(run *weirv1.Run) bool {
	return slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool {
		if step.State != weirv1.StepState_STEP_STATE_RUNNING {
			return false
		}
		config, err := deploy.ConfigOf(step)
		return step.NeedsApproval || (proc.IsDeploy(step) && err == nil && config.AwaitDecision)
	})
}

func missedTurn(run, ahead *weirv1.Run, turn *weirv1.Turn) string {
	doing := "has not finished"
	if awaitsDecision(ahead) {
		doing = "waits for an approval or a rollout"
	}
	return fmt.Sprintf("run %d continues %s first, and %s; let it finish or cancel it, then run 'weir run retry %d'",
		ahead.Number, chain.Title(turn), doing, run.Number)
}
