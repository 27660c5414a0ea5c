package state

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/workflow"
)

// A command gang is a command whose processes communicate with each other. They are placed together. If one is lost,
// the others cannot continue, so all restart in a new round from the last checkpoint. The command succeeds when all
// processes have, with the outputs of process 0.

// roundOf returns the current round of a command gang, or 0 for other steps. Processes of earlier rounds must exit.
func roundOf(step *weirv1.Step) uint32 {
	switch {
	case step.Gang == nil:
		return 0
	case step.Gang.Attempt != step.Attempt:
		return 1
	}
	return max(step.Gang.Round, 1)
}

// nextRound returns the round in which a command gang that has no processes is placed.
func nextRound(step *weirv1.Step) uint32 { return max(roundOf(step), step.SkippedRounds+1) }

// waitingGangSlots returns the slots that a command gang needs, or none while the current round is placed or a
// process of an earlier round or attempt is alive.
func waitingGangSlots(run *weirv1.Run, step *weirv1.Step) []schedule.Task {
	for _, task := range step.Tasks {
		if id, err := ParseTaskID(task.Id); err == nil && (isLive(task) || isCurrentSlot(step, id)) {
			return nil
		}
	}
	return commandSlots(run, step, nextRound(step), 0, step.Groups[0].Count)
}

// startRound records that a round of a command gang is being placed. It pins the checkpoint version, so that all
// processes resume from the same one.
func startRound(step *weirv1.Step, id TaskID) {
	if step.Gang != nil && (step.Gang.Attempt != id.Attempt || step.Gang.Round != id.Incarnation || id.Index == 0) {
		step.Gang = &weirv1.CommandGang{Attempt: id.Attempt, Round: id.Incarnation, Saved: step.Checkpoint.GetVersion()}
	}
}

// noteRestart records where a command gang that has run before resumes, and what that means for its result.
func (c change) noteRestart(run *weirv1.Run, step *weirv1.Step) {
	if step.Gang == nil || step.Job != nil || !c.Has(RuleRestartNotes) {
		return
	}
	saved, skipped := c.checkpointsFor(run.Id+"/"+step.Name), step.CommandProgress.GetSkipped()
	usable := slices.DeleteFunc(saved, func(known *weirv1.Checkpoint) bool { return known.Version == skipped })
	note := "started over, because nothing was saved in $WEIR_CHECKPOINTS; the result is the same if the script is deterministic; " +
		"to resume instead, save there, since each start has a new work directory"
	switch {
	case len(usable) > 0:
		newest := usable[len(usable)-1]
		origin := fmt.Sprintf("checkpoint %d", newest.Version)
		if newest.CommittedStep != nil {
			origin += fmt.Sprintf(" (step %d)", *newest.CommittedStep)
		}
		note = "restarted from " + origin + "; the result can differ from an uninterrupted run, unless the script restores its " +
			"optimizer, data position and random state, and uses weir.ordered with DDP; 'weir drill' tests that"
	case skipped > 0:
		note = "started over, because its only checkpoint may be incomplete; the result is the same if the script is deterministic; " +
			"to store only complete checkpoints, commit after each save"
	}
	c.addStepNote(run, step, weirv1.EventKind_EVENT_KIND_RESTARTED, note)
}

// abortRound stops the remaining processes of a command gang that has lost one, so that all restart together.
func (c change) abortRound(step *weirv1.Step, lost TaskID) {
	if step.Gang == nil || !isActive(step) || lost.Attempt != step.Attempt {
		return
	}
	step.Gang = &weirv1.CommandGang{Attempt: lost.Attempt, Round: lost.Incarnation + 1}
	c.releasePlaced(step)
}

// finishCommand handles the successful exit of a command's process. The step succeeds when the last one exits.
func (c change) finishCommand(o taskRef, outputs map[string]string) error {
	if o.step.Gang == nil || o.step.Job != nil && o.id.Index == 0 { // A batch job finishes with its script.
		return c.succeed(o.run, o.step, outputs)
	}
	if o.id.Index == 0 {
		o.task.Outputs = outputs
	}
	for _, task := range o.step.Tasks {
		if isLive(task) {
			c.requestStacks(o.step)
			return nil
		}
		if task.Index == 0 {
			outputs = task.Outputs
		}
	}
	for _, task := range o.step.Tasks {
		task.Outputs = nil // The step holds them from here on.
	}
	return c.succeed(o.run, o.step, outputs)
}

// gangPosition returns the rank of a process within its command gang and node, or nil for other steps.
func (m *Machine) gangPosition(step *weirv1.Step, id TaskID) *weirv1.GangPlace {
	if step.Gang == nil {
		return nil
	}
	position := &weirv1.GangPlace{Rank: id.Index, Size: uint32(len(step.Tasks))}
	self := step.Tasks[slices.IndexFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Index == id.Index })].Node
	if m.node(self).GetEngine() != "" { // The engine decides later which processes share a machine.
		position.LocalSize, position.NodeRank, position.Nodes = 1, position.Rank, position.Size
		return position
	}
	var nodes []string // in rank order
	for _, task := range step.Tasks {
		if !slices.Contains(nodes, task.Node) {
			nodes = append(nodes, task.Node)
		}
		if task.Node == self {
			if position.LocalSize++; task.Index < id.Index {
				position.LocalRank++
			}
		}
	}
	position.NodeRank, position.Nodes = uint32(slices.Index(nodes, self)), uint32(len(nodes))
	return position
}

// Stranded returns the loss reports to propose for processes on disconnected or drained nodes that get no individual
// replacement: members of command gangs, and workers on drained nodes whose training job has enough others. recheckAt
// is when to call again, or zero if time alone changes nothing.
func (m *Machine) Stranded(now time.Time) (lost []*weirv1.TaskStatus, recheckAt time.Time) {
	inBackoff := backoffChecker(now, &recheckAt)
	for _, o := range m.evacuatingOwners() {
		if o.run == nil || workflow.RunEnded(o.run.State) {
			continue
		}
		lost = append(lost, m.drainedSpares(o.run)...)
		for t := range o.desired(o.run.Steps) {
			node := m.node(t.task.Node)
			if t.step.Gang == nil || !isEvacuating(node) {
				continue
			}
			deadline, unbounded := drainDeadline(node, t.task)
			if !node.Connected && t.task.State == weirv1.TaskState_TASK_STATE_RUNNING {
				deadline, unbounded = disconnectedAt(node).Add(commandGracePeriod), false
			}
			if !unbounded && !inBackoff(deadline) {
				lost = append(lost, &weirv1.TaskStatus{TaskId: t.task.Id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: evictionExit(node)})
			}
		}
	}
	return lost, recheckAt
}
