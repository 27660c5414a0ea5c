package gangplan

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
)

// IsElasticCommand reports whether a step is a command with a range of processes.
func IsElasticCommand(step *weirv1.Step) bool {
	return step.Gang != nil && step.Groups[0].Most > step.Groups[0].Count
}

// commandSlots returns the slots of a command gang's current round with the indexes from first to end−1.
func commandSlots(run *weirv1.Run, step *weirv1.Step, round, first, end uint32) (slots []schedule.Task) {
	group := step.Groups[0]
	for index := first; index < end; index++ {
		id := taskid.ID{Run: run.Id, Step: step.Name, Attempt: step.Attempt, Role: group.Role, Index: index, Incarnation: round}
		slots = append(slots, slotOf(id, group.Resources))
	}
	return slots
}

// IsResizable reports whether a step is an elastic command that could resume at another size: all its processes are
// running, and it has a checkpoint.
func IsResizable(step *weirv1.Step) bool {
	return IsElasticCommand(step) && step.State == weirv1.StepState_STEP_STATE_RUNNING && step.Checkpoint != nil &&
		!slices.ContainsFunc(step.Tasks, func(task *weirv1.Task) bool {
			return task.State != weirv1.TaskState_TASK_STATE_RUNNING || proc.IsDeparting(step, task)
		})
}

// growthGangs returns the gang with which an elastic command asks whether there is capacity for one more process.
func growthGangs(run *weirv1.Run, step *weirv1.Step) []schedule.Gang {
	size := uint32(len(step.Tasks))
	if !IsResizable(step) || size >= step.Groups[0].Most {
		return nil
	}
	gangs := GangsFor(run, step, run.Id+"/"+step.Name, []Demand{{schedule.Spare, commandSlots(run, step, proc.RoundOf(step), size, size+1)}})
	gangs[0].Saved = step.Checkpoint.CommittedAt.AsTime()
	return gangs
}

// spareRanks returns the processes above an elastic command's minimum size, if the command releases them for queued work.
// Releasing them restarts the whole gang, so the step must be preemptible.
func spareRanks(step *weirv1.Step) []*weirv1.Task {
	if !IsResizable(step) || !step.GetPreemptible() {
		return nil
	}
	return step.Tasks[step.Groups[0].Count:]
}

// SlotHolders returns the live tasks that hold the slots of a role.
func SlotHolders(step *weirv1.Step, role weirv1.Role) (tasks []*weirv1.Task) {
	for _, task := range step.Tasks {
		if task.Role == role && proc.IsLive(task) && !proc.IsDeparting(step, task) {
			tasks = append(tasks, task)
		}
	}
	return tasks
}

// Spares returns the workers above the minimum. Late workers are chosen first, then the most recently placed.
func Spares(step *weirv1.Step) []*weirv1.Task {
	if step.Gang != nil {
		return spareRanks(step)
	}
	if !proc.IsElastic(step) || !proc.IsActive(step) {
		return nil
	}
	workers := SlotHolders(step, weirv1.Role_ROLE_WORKER)
	lateness := func(task *weirv1.Task) int {
		if proc.IsLate(task) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(workers, func(a, b *weirv1.Task) int {
		return cmp.Or(cmp.Compare(lateness(a), lateness(b)), a.PlacedAt.AsTime().Compare(b.PlacedAt.AsTime()))
	})
	return workers[min(len(workers), int(proc.GroupOf(step, weirv1.Role_ROLE_WORKER).Count)):]
}

// IsSpare reports whether a task is a spare worker. To test many tasks of a step, call Spares once instead.
func IsSpare(step *weirv1.Step, task *weirv1.Task) bool { return slices.Contains(Spares(step), task) }

// TrainingToScale returns the named unfinished training job of a run, or the only one if name is empty.
func TrainingToScale(run *weirv1.Run, name string) (*weirv1.Step, error) {
	var found *weirv1.Step
	for _, step := range run.Steps {
		if !proc.IsTraining(step) || workflow.StepEnded(step.State) || (name != "" && step.Name != name) {
			continue
		}
		if found != nil {
			return nil, fmt.Errorf("%w: run %d has several training jobs; specify the step to scale", rules.ErrInvalid, run.Number)
		}
		found = step
	}
	switch {
	case found != nil:
		return found, nil
	case run.EndedAt != nil:
		return nil, fmt.Errorf("%w: run %d has already finished", rules.ErrInvalid, run.Number)
	case name == "":
		return nil, fmt.Errorf("%w: run %d has no unfinished training job to scale", rules.ErrInvalid, run.Number)
	}
	return nil, fmt.Errorf("%w: run %d has no unfinished training job %s to scale", rules.ErrInvalid, run.Number, name)
}
