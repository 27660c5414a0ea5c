package chain

import (
	"cmp"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/workflow"
)

// Title returns the name of a turn, such as "clicks@champion".
func Title(turn *weirv1.Turn) string { return turn.Model + "@" + turn.Alias }

// TurnOn returns a run's turn on a name, or nil.
func TurnOn(run *weirv1.Run, model, alias string) *weirv1.Turn {
	for _, turn := range run.GetTurns() {
		if turn.Model == model && turn.Alias == alias {
			return turn
		}
	}
	return nil
}

// Continues reports whether a run has a turn on any name of a model.
func Continues(run *weirv1.Run, model string) bool {
	return slices.ContainsFunc(run.Turns, func(turn *weirv1.Turn) bool { return turn.Model == model })
}

// IsRepetition reports whether a run repeats the job of another one, as a fork does.
func IsRepetition(run *weirv1.Run) bool {
	return run.Fork != nil || slices.ContainsFunc(run.Turns, func(turn *weirv1.Turn) bool { return len(turn.Originals) > 0 })
}

// IsOpen reports whether a run may still move the name of its turn.
func IsOpen(run *weirv1.Run, turn *weirv1.Turn) bool {
	return turn != nil && slices.ContainsFunc(turn.Steps, func(name string) bool {
		step := proc.FindStep(run, name)
		return step != nil && !workflow.StepEnded(step.State)
	})
}

// IsBroken reports whether a failure has kept a run from moving the name of its turn.
func IsBroken(run *weirv1.Run, turn *weirv1.Turn) bool {
	return turn != nil && !turn.Published && slices.ContainsFunc(turn.Steps, func(name string) bool {
		state := proc.FindStep(run, name).GetState()
		return state == weirv1.StepState_STEP_STATE_FAILED || state == weirv1.StepState_STEP_STATE_CANCELLED
	})
}

// Compare orders runs by their logical times, and then by their submission.
func Compare(a, b *weirv1.Run) int {
	return cmp.Or(Mover{a}.Time().Compare(Mover{b}.Time()), cmp.Compare(a.Number, b.Number))
}

// Line holds the runs that have an open turn, wait for one, or have failed during one, in the order of Compare.
type Line []*weirv1.Run

// Ahead returns a run that must end its turn before run gets its own, and that turn. It prefers a run that has its turn
// already. Both are nil if run may proceed (V18).
func (l Line) Ahead(run *weirv1.Run) (ahead *weirv1.Run, shared *weirv1.Turn) {
	for _, other := range l {
		if other.Id == run.Id || workflow.RunEnded(other.State) {
			continue
		}
		for _, turn := range run.Turns {
			if !IsOpen(run, turn) || !IsOpen(other, TurnOn(other, turn.Model, turn.Alias)) {
				continue
			}
			if !other.AwaitsTurn {
				return other, turn
			}
			if ahead == nil && Compare(other, run) < 0 && !workflow.Withheld(other) {
				ahead, shared = other, turn
			}
		}
	}
	return ahead, shared
}

// Unlearned returns the earlier runs that have failed during their turn on the name of one of run's turns (V19).
func (l Line) Unlearned(run *weirv1.Run, turn *weirv1.Turn) (failed []*weirv1.Run) {
	for _, other := range l {
		if other.Unlearned && Compare(other, run) < 0 && IsBroken(other, TurnOn(other, turn.Model, turn.Alias)) {
			failed = append(failed, other)
		}
	}
	return failed
}

// Repeats reports whether run is another run of its schedule for the same logical time as earlier.
func Repeats(run, earlier *weirv1.Run) bool {
	return run.Schedule != "" && run.Schedule == earlier.Schedule && run.LogicalTime.GetTime() == earlier.LogicalTime.GetTime()
}
