package exact

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// The exit codes with which a shell reports that its child was ended from outside.
const (
	killedCode     = 128 + 9
	terminatedCode = 128 + 15
)

// NextResumption describes the next start of a step, which resumes from the checkpoint with the given version. The step
// must still have the tasks of the previous start. grace is the time between SIGTERM and SIGKILL.
func NextResumption(step *weirv1.Step, checkpoint uint64, grace time.Duration) *weirv1.Resumption {
	next := &weirv1.Resumption{Checkpoint: checkpoint, Restarts: step.Restarts}
	previous := step.CommandProgress.GetResumption()
	hasFailed := failedByItself(step.Tasks, grace)
	if previous == nil || previous.Checkpoint != checkpoint {
		if hasFailed {
			next.FailingStep = lastStep(step.Tasks)
		}
		return next
	}
	next.FailingStep = previous.FailingStep
	isSameBug := next.FailingStep > 0 && next.FailingStep == lastStep(step.Tasks)
	if hasFailed && !isSameBug {
		next.Failures = previous.Failures + 1
	}
	isLastStart := step.Restarts >= step.MaxRestarts && step.Attempt >= step.MaxAttempts
	next.Cautious = previous.Cautious || next.Failures >= 2 || (next.Failures == 1 && isLastStart)
	return next
}

// lastStep returns the furthest training step that a start has reached.
func lastStep(tasks []*weirv1.Task) (step uint64) {
	for _, task := range tasks {
		step = max(step, task.Exit.GetLastStep())
	}
	return step
}

// failedByItself reports whether a start ended by an error of the script. It examines all ranks, because the peers of a
// killed rank exit with an error too, and may be reported first.
func failedByItself(tasks []*weirv1.Task, grace time.Duration) bool {
	first := slices.IndexFunc(tasks, func(task *weirv1.Task) bool { return task.State == weirv1.TaskState_TASK_STATE_LOST })
	if first < 0 || tasks[first].StartedAt == nil || !isCrash(tasks[first].Exit) {
		return false
	}
	graceEnd := tasks[first].EndedAt.AsTime().Add(grace)
	return !slices.ContainsFunc(tasks, func(task *weirv1.Task) bool { return wasKilled(task, graceEnd) })
}

func isCrash(exit *weirv1.Exit) bool {
	if signal := exit.GetSignal(); signal != "" {
		return signal == "SIGSEGV" || signal == "SIGABRT"
	}
	return exit.GetCode() != 0 && exit.GetCode() != terminatedCode
}

// wasKilled reports whether a process was ended from outside. A kill from graceEnd on does not count, because that is how
// an agent stops a rank that waits for a failed peer.
func wasKilled(task *weirv1.Task, graceEnd time.Time) bool {
	exit := task.Exit
	switch {
	case exit == nil:
		return task.StartedAt != nil // Its node has disconnected.
	case exit.WithNode, exit.NodeFault, exit.OutOfMemory, exit.GpuFailure != nil, exit.FaultStep != nil:
		return true
	case exit.Signal == "SIGKILL", exit.Code == killedCode:
		return task.EndedAt.AsTime().Before(graceEnd)
	}
	return false
}
