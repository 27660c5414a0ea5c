package state

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/workflow"
)

// The processes of a command that talk to each other are a gang. They get their nodes together. Without one of them the others cannot go on,
// so all begin again, in a new round, from the checkpoint that they have saved last. The command has ended when all of them have, with
// the outputs of process 0.

// roundOf returns the round of a gang of commands that counts now; 0 for all other steps. Processes of earlier ones shall end.
func roundOf(step *weirv1.Step) uint32 {
	switch {
	case step.Gang == nil:
		return 0
	case step.Gang.Attempt != step.Attempt:
		return 1
	}
	return max(step.Gang.Round, 1)
}

// waitingGangPlaces returns all places of a gang of commands, or none while a process of an earlier round or try lives.
func waitingGangPlaces(run *weirv1.Run, step *weirv1.Step) (places []schedule.Place) {
	for _, task := range step.Tasks {
		if id, err := ParseTaskID(task.Id); err == nil && (live(task) || seated(step, id)) {
			return nil
		}
	}
	for _, group := range step.Groups {
		for index := range group.Count {
			id := TaskID{Run: run.Id, Step: step.Name, Attempt: step.Attempt, Role: group.Role, Index: index, Incarnation: roundOf(step)}
			places = append(places, schedule.Place{TaskID: id.String(), Role: group.Role, Resources: schedule.FromProto(group.Resources)})
		}
	}
	return places
}

// gather notes that the processes of a gang of commands get their nodes.
func gather(step *weirv1.Step, id TaskID) {
	if step.Gang != nil && (step.Gang.Attempt != id.Attempt || step.Gang.Round != id.Incarnation || id.Index == 0) {
		step.Gang = &weirv1.CommandGang{Attempt: id.Attempt, Round: id.Incarnation, Saved: step.Checkpoint.GetVersion()}
	}
}

// disperse ends all other processes of a gang of commands that has lost one, so that all begin again.
func (c change) disperse(step *weirv1.Step, lost TaskID) {
	if step.Gang == nil || !active(step) || lost.Attempt != step.Attempt {
		return
	}
	step.Gang = &weirv1.CommandGang{Attempt: lost.Attempt, Round: lost.Incarnation + 1}
	c.releasePlaced(step)
}

// finish takes the good end of a command's process. The command has succeeded with the last of them.
func (c change) finish(o owned, outputs map[string]string) error {
	if o.step.Gang == nil || o.step.Job != nil && o.id.Index == 0 { // A job ends with its script.
		return c.succeed(o.run, o.step, outputs)
	}
	if o.id.Index == 0 {
		o.task.Outputs = outputs
	}
	for _, task := range o.step.Tasks {
		if live(task) {
			return nil
		}
		if task.Index == 0 {
			outputs = task.Outputs
		}
	}
	for _, task := range o.step.Tasks {
		task.Outputs = nil // the step has them
	}
	return c.succeed(o.run, o.step, outputs)
}

// gangPlace tells a process of a gang of commands with whom it runs; nil for others.
func (m *Machine) gangPlace(step *weirv1.Step, id TaskID) *weirv1.GangPlace {
	if step.Gang == nil {
		return nil
	}
	place := &weirv1.GangPlace{Rank: id.Index, Size: uint32(len(step.Tasks))}
	own := step.Tasks[slices.IndexFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Index == id.Index })].Node
	if m.node(own).GetEngine() != "" { // It decides later which of them share a machine.
		place.LocalSize, place.NodeRank, place.Nodes = 1, place.Rank, place.Size
		return place
	}
	var nodes []string // in the order of the ranks
	for _, task := range step.Tasks {
		if !slices.Contains(nodes, task.Node) {
			nodes = append(nodes, task.Node)
		}
		if task.Node == own {
			if place.LocalSize++; task.Index < id.Index {
				place.LocalRank++
			}
		}
	}
	place.NodeRank, place.Nodes = uint32(slices.Index(nodes, own)), uint32(len(nodes))
	return place
}

// Stranded returns the processes of command gangs that are to be given up, since their nodes are away or go out of service. None of
// them can have a successor alone. Workers on drained nodes that their training can spare go as well. later is when it is worth another look, zero if never.
func (m *Machine) Stranded(now time.Time) (lost []*weirv1.TaskStatus, later time.Time) {
	pause := pausing(now, &later)
	for _, o := range m.away() {
		if o.run == nil || workflow.RunEnded(o.run.State) {
			continue
		}
		lost = append(lost, m.drainedSpares(o.run)...)
		for t := range o.desired(o.run.Steps) {
			node := m.node(t.task.Node)
			if t.step.Gang == nil || !isLeaving(node) {
				continue
			}
			until, forever := staysUntil(node, t.task)
			if !node.Connected && t.task.State == weirv1.TaskState_TASK_STATE_RUNNING {
				until, forever = awaySince(node).Add(commandPatience), false
			}
			if !forever && !pause(until) {
				lost = append(lost, &weirv1.TaskStatus{TaskId: t.task.Id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: givenUp(node)})
			}
		}
	}
	return lost, later
}
