package stateview

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/workflow"
)

// DueTurn is a run that has waited for its turns, and is now first in line.
type DueTurn struct {
	// Run is a copy without events.
	Run *weirv1.Run
	// Outdated are the turns whose names the run must resolve again.
	Outdated []*weirv1.Turn
}

// DueTurns returns the runs that wait for a TurnStart.
func DueTurns(m *state.Machine) (due []DueTurn) {
	line := m.Line()
	for _, run := range line {
		if !run.AwaitsTurn || workflow.Withheld(run) {
			continue
		}
		if ahead, _ := line.Ahead(run); ahead != nil {
			continue
		}
		turn := DueTurn{Run: withoutEvents(run)}
		for _, outdated := range m.OutdatedTurns(run) {
			turn.Outdated = append(turn.Outdated, proto.CloneOf(outdated))
		}
		due = append(due, turn)
	}
	return due
}

// WaitingTurns returns the rows of the queue for the runs that await their turns.
func WaitingTurns(m *state.Machine) (rows []*weirv1.QueuedGang) {
	for _, run := range m.Line() {
		if run.AwaitsTurn && !workflow.Withheld(run) {
			rows = append(rows, &weirv1.QueuedGang{
				Name: fmt.Sprintf("run %d", run.Number), Run: run.Number, Workflow: run.Workflow, Team: access.TeamName(run.Team), Person: run.User,
				Priority: run.Priority, Since: proto.CloneOf(run.SubmittedAt), Reason: TurnReason(m, run),
			})
		}
	}
	return rows
}

// TurnReason returns why a run that awaits its turns starts no step.
func TurnReason(m *state.Machine, run *weirv1.Run) string {
	ahead, turn := m.Line().Ahead(run)
	if ahead == nil {
		return "its turn is about to begin"
	}
	return fmt.Sprintf("run %d continues %s first", ahead.Number, chain.Title(turn))
}
