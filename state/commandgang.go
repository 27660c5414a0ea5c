package state

import (
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
)

// A command gang is a command whose processes communicate with each other. They are placed together. If one is lost, the
// others cannot continue, so all restart in a new round from the last checkpoint. The command succeeds when all processes
// have succeeded, and takes its outputs from process 0, with the files that were merged into them.

// noteRestart records the point from which a restarted command gang resumes, and how that affects its result. A
// reproducible command gets a verdict instead.
func (c change) noteRestart(run *weirv1.Run, step *weirv1.Step) {
	if step.Gang == nil || step.Job != nil || step.Reproducible || !c.Has(rules.RestartNotes) {
		return
	}
	saved := c.CheckpointsFor(run.Id + "/" + step.Name)
	skipped := step.CommandProgress.GetSkipped()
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
func (c change) abortRound(step *weirv1.Step, lost taskid.ID) {
	if step.Gang == nil || !proc.IsActive(step) || lost.Attempt != step.Attempt {
		return
	}
	step.Gang = &weirv1.CommandGang{Attempt: lost.Attempt, Round: lost.Incarnation + 1}
	c.releasePlaced(step)
}

// finishCommand handles the successful exit of a command's process. The step succeeds when the last one exits.
func (c change) finishCommand(o proc.Ref, status *weirv1.TaskStatus) error {
	outputs := status.Outputs
	if o.Step.Gang == nil || (o.Step.Job != nil && o.ID.Index == 0) { // A batch job finishes with its script.
		return c.succeed(o.Run, o.Step, outputs)
	}
	if MergesOutputs(o.Run, o.Step) {
		c.recordMerge(o, status)
	} else if o.ID.Index == 0 {
		o.Task.Outputs = outputs
	}
	for _, task := range o.Step.Tasks {
		if proc.IsLive(task) {
			c.requestStacks(o.Step)
			return nil
		}
		if task.Index == 0 {
			outputs = task.Outputs
		}
	}
	outputs = withMerged(o.Run, outputs, o.Step.Tasks)
	for _, task := range o.Step.Tasks {
		task.Outputs = nil // The step holds them from here on.
	}
	return c.succeed(o.Run, o.Step, outputs)
}

// Stranded returns the loss reports to propose for processes on disconnected or drained nodes that get no individual
// replacement: members of command gangs, scripts that must save first, and workers on drained nodes whose training job has
// enough others. recheckAt is when to call again, or zero if time alone changes nothing.
func (m *Machine) Stranded(now time.Time) (lost []*weirv1.TaskStatus, recheckAt time.Time) {
	inBackoff := gangplan.BackoffChecker(now, &recheckAt)
	for _, o := range m.evacuatingOwners() {
		if o.run == nil || workflow.RunEnded(o.run.State) {
			continue
		}
		lost = append(lost, m.drainedSpares(o.run)...)
		for t := range proc.DesiredTasks(o.run) {
			node := m.Node(t.Task.Node)
			if (t.Step.Gang == nil && !m.savesBeforeEviction(t)) || !proc.IsEvacuating(node) {
				continue
			}
			deadline, unbounded := proc.DrainDeadline(node, t.Task)
			if !node.Connected && t.Task.State == weirv1.TaskState_TASK_STATE_RUNNING {
				deadline = proc.DisconnectedAt(node).Add(commandGracePeriod)
				unbounded = false
			}
			if !unbounded && !inBackoff(deadline) {
				lost = append(lost, &weirv1.TaskStatus{TaskId: t.Task.Id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: proc.EvictionExit(node)})
			}
		}
	}
	return lost, recheckAt
}

// savesBeforeEviction reports whether a drain stops the whole step of a task, and waits for its last checkpoint (CK9).
func (m *Machine) savesBeforeEviction(o proc.Ref) bool {
	isRunning := o.Task.State == weirv1.TaskState_TASK_STATE_RUNNING
	return m.Has(rules.DrainNotices) && o.Step.GetReproducible() && isRunning && m.isReachable(o.Task)
}

// evictScript applies the loss report of Stranded for such a task. Its process is still running.
func (c change) evictScript(o proc.Ref) error {
	if !o.IsCurrent() { // The report of another rank has preempted it.
		return nil
	}
	return c.preemptStep(o.Run, o.Step, fmt.Sprintf("step %s saves a checkpoint and stops, because node %s is drained", o.Step.Name, o.Task.Node))
}

// An elastic command is a gang with a range of sizes. Its size is chosen again for every round, so it changes only by a
// restart from the last checkpoint (PR9).

// restartResized stops an elastic command, so that it is placed again. This counts as neither an attempt nor a restart.
func (c change) restartResized(run *weirv1.Run, step *weirv1.Step, reason string) error {
	if !gangplan.IsResizable(step) {
		return nil
	}
	return c.update(run, func() error {
		c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_RESIZED, Step: step.Name, Message: c.phrase(wording.StepResized, step.Name, reason)})
		c.preemptTasks(step)
		return workflow.RequeueStep(run, step.Name, "it changes its size", c.now)
	})
}

// settleSize completes the placement of a round of an elastic command, whose previous round had the given size. It
// drops the tasks of slots that are no longer used, and notes a change.
func (c change) settleSize(run *weirv1.Run, step *weirv1.Step, previous int) {
	step.Tasks = slices.DeleteFunc(step.Tasks, func(task *weirv1.Task) bool { return task.Incarnation != proc.RoundOf(step) })
	for _, task := range step.Tasks {
		task.Preemptions = step.Tasks[0].Preemptions // A new slot has no history, but shares the incarnation of the others.
	}
	if size := len(step.Tasks); previous > 0 && size != previous {
		c.addStepNote(run, step, weirv1.EventKind_EVENT_KIND_RESIZED, fmt.Sprintf(
			"changed from %d to %d processes; the result now depends on when that happened, and another run may not reproduce it", previous, size))
	}
}
