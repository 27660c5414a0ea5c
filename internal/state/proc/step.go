package proc

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/state/taskid"
	"github.com/weir-ml/weir/workflow"
)

// FindStep returns the step of a run with the given name, or nil. run may be nil.
func FindStep(run *weirv1.Run, name string) *weirv1.Step {
	for _, step := range run.GetSteps() {
		if step.Name == name {
			return step
		}
	}
	return nil
}

// IsTraining reports whether a step is a training job, with workers and parameter servers.
func IsTraining(step *weirv1.Step) bool { return workflow.TraitsOf(step.Operator).Trains }

// IsDeploy reports whether a step creates or updates a deployment.
func IsDeploy(step *weirv1.Step) bool { return workflow.TraitsOf(step.Operator).Deploys }

// IsActive reports whether a step may have processes.
func IsActive(step *weirv1.Step) bool {
	return step.State == weirv1.StepState_STEP_STATE_QUEUED || step.State == weirv1.StepState_STEP_STATE_RUNNING
}

// IsUntouched reports whether a step has never had a process or a checkpoint.
func IsUntouched(step *weirv1.Step) bool { return len(step.Tasks) == 0 && step.Checkpoint == nil }

// IsComplete reports whether every slot of a step, except the spares, has a running process of the current attempt.
func IsComplete(step *weirv1.Step) bool {
	for _, group := range step.Groups {
		running := uint32(0)
		for _, task := range step.Tasks {
			ended := step.Gang != nil && task.State == weirv1.TaskState_TASK_STATE_ENDED // A gang member may exit before the others start.
			if task.Role == group.Role && (task.State == weirv1.TaskState_TASK_STATE_RUNNING || ended) && !IsDeparting(step, task) {
				running++
			}
		}
		if running < group.Count {
			return false
		}
	}
	return true
}

// IsElastic reports whether a step may have spare workers.
func IsElastic(step *weirv1.Step) bool {
	workers := GroupOf(step, weirv1.Role_ROLE_WORKER)
	return workers.GetMost() > workers.GetCount()
}

// IsAssigned reports whether the step has an assignment for its current attempt.
func IsAssigned(step *weirv1.Step) bool {
	if len(step.Assignment.GetServers()) == 0 {
		return false
	}
	id, err := taskid.Parse(step.Assignment.Servers[0].TaskId)
	return err == nil && id.Attempt == step.Attempt
}

// IsAssignedTraining reports whether a step is a running training job that has an assignment.
func IsAssignedTraining(step *weirv1.Step) bool {
	return step.State == weirv1.StepState_STEP_STATE_RUNNING && step.Assignment != nil && IsTraining(step)
}

// SupportsCopies reports whether all joined processes of a training job support replication. Older releases, which do
// not, cannot yield either.
func SupportsCopies(step *weirv1.Step) bool {
	return !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return IsLive(t) && t.CpuClass != "" && !t.Copies })
}

// Predecessors returns the steps whose processes must have exited before step starts. An ordinary step needs only the
// outputs of its dependencies. A step that runs even after their failure may clean up their files, so it must wait.
func Predecessors(step *weirv1.Step) []string {
	if step.GetOutlivesFailure() {
		return step.Needs
	}
	return nil
}

// MaxGang limits the processes of one role in a step.
const MaxGang = 65536

// CheckGang checks that a step has at least one process, if it needs any, and that each process has a unique slot.
func CheckGang(step *weirv1.Step) error {
	roles := make(map[weirv1.Role]bool)
	processes := uint32(0)
	for _, group := range step.Groups {
		if group.GetCount() > MaxGang || group.GetMost() > MaxGang || roles[group.GetRole()] {
			return fmt.Errorf("step %s requests %d processes with role %s, which is invalid or repeats the role",
				step.Name, group.GetCount(), taskid.RoleName(group.GetRole()))
		}
		roles[group.GetRole()] = true
		processes += group.GetCount()
	}
	if processes == 0 && !IsDeploy(step) && step.Children == nil {
		return fmt.Errorf("step %s has no process to run it", step.Name)
	}
	return nil
}
