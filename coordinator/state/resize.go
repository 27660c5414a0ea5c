package state

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/workflow"
)

// An elastic command is a gang with a range of sizes. Its size is chosen again for every round, so it changes only by a
// restart from the last checkpoint (PR9).

// isElasticCommand reports whether a step is a command with a range of processes.
func isElasticCommand(step *weirv1.Step) bool {
	return step.Gang != nil && step.Groups[0].Most > step.Groups[0].Count
}

// commandSlots returns the slots of a command gang's current round with the indexes from first to end−1.
func commandSlots(run *weirv1.Run, step *weirv1.Step, round, first, end uint32) (slots []schedule.Task) {
	group := step.Groups[0]
	for index := first; index < end; index++ {
		id := TaskID{Run: run.Id, Step: step.Name, Attempt: step.Attempt, Role: group.Role, Index: index, Incarnation: round}
		slots = append(slots, schedule.Task{TaskID: id.String(), Role: group.Role, Resources: schedule.FromProto(group.Resources)})
	}
	return slots
}

// isResizable reports whether a step is an elastic command that could resume at another size: all its processes are
// running, and it has a checkpoint.
func isResizable(step *weirv1.Step) bool {
	return isElasticCommand(step) && step.State == weirv1.StepState_STEP_STATE_RUNNING && step.Checkpoint != nil &&
		!slices.ContainsFunc(step.Tasks, func(task *weirv1.Task) bool {
			return task.State != weirv1.TaskState_TASK_STATE_RUNNING || isDeparting(step, task)
		})
}

// growthGangs returns the gang with which an elastic command asks whether there is capacity for one more process.
func growthGangs(run *weirv1.Run, step *weirv1.Step) []schedule.Gang {
	size := uint32(len(step.Tasks))
	if !isResizable(step) || size >= step.Groups[0].Most {
		return nil
	}
	gangs := gangsFor(run, step, run.Id+"/"+step.Name, []demand{{schedule.Spare, commandSlots(run, step, roundOf(step), size, size+1)}})
	gangs[0].Saved = step.Checkpoint.CommittedAt.AsTime()
	return gangs
}

// spareRanks returns the processes above the minimum of an elastic command that gives them up to queued work. Because
// that restarts the whole gang, the step must be preemptible.
func spareRanks(step *weirv1.Step) []*weirv1.Task {
	if !isResizable(step) || !step.GetPreemptible() {
		return nil
	}
	return step.Tasks[step.Groups[0].Count:]
}

// restartResized stops an elastic command, so that it is placed again. This counts as neither an attempt nor a restart.
func (c change) restartResized(run *weirv1.Run, step *weirv1.Step, reason string) error {
	if !isResizable(step) {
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
	step.Tasks = slices.DeleteFunc(step.Tasks, func(task *weirv1.Task) bool { return task.Incarnation != roundOf(step) })
	for _, task := range step.Tasks {
		task.Preemptions = step.Tasks[0].Preemptions // A new slot has no history, but shares the incarnation of the others.
	}
	if size := len(step.Tasks); previous > 0 && size != previous {
		c.addStepNote(run, step, weirv1.EventKind_EVENT_KIND_RESIZED, fmt.Sprintf(
			"changed from %d to %d processes; the result now depends on when that happened, and another run may not reproduce it", previous, size))
	}
}
