// Package taskspec interprets task specs and task ids for the agent's packages. A task id has the form
// RUN/STEP/ATTEMPT/ROLE/INDEX/INCARNATION.
package taskspec

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// RunID returns the id of the run to which a task belongs.
func RunID(taskID string) string {
	run, _, _ := strings.Cut(taskID, "/")
	return run
}

// CheckpointsPrefix returns the blob key prefix of the checkpoints of a task's run.
func CheckpointsPrefix(taskID string) string { return "checkpoints/" + RunID(taskID) + "/" }

// Skipped returns the final status of a task that was canceled before its process started.
func Skipped(spec *weirv1.TaskSpec, cause error) *weirv1.TaskStatus {
	return &weirv1.TaskStatus{
		TaskId: spec.GetTaskId(), State: weirv1.TaskState_TASK_STATE_ENDED,
		Exit: &weirv1.Exit{Message: "not started: " + cause.Error()},
	}
}

// SetLossReason records why a process was lost. An exit's message is displayed after its code or signal. If the exit has
// neither, the message directly follows the name of the process, and so needs a verb.
func SetLossReason(exit *weirv1.Exit, reason string) {
	exit.Message = reason
	if exit.Code == 0 && exit.Signal == "" && !exit.OutOfMemory {
		exit.Message = "was lost: " + cmp.Or(reason, "reason unknown")
	}
}

// GangID returns the part of a task id that identifies its gang: run, step and attempt.
func GangID(taskID string) string {
	parts := strings.SplitN(taskID, "/", 4)
	return strings.Join(parts[:min(3, len(parts))], "/")
}

// RoundID returns the part of a task id that all processes of one round of a gang share: run, step, attempt, role and
// incarnation.
func RoundID(taskID string) string {
	parts := strings.Split(taskID, "/")
	if len(parts) != 6 {
		return taskID
	}
	return strings.Join(slices.Delete(parts, 4, 5), "/")
}

// Grace returns the time between SIGTERM and SIGKILL for a task.
func Grace(spec *weirv1.TaskSpec) time.Duration { return workflow.Grace(spec.GetGraceMs()) }

// IsReproducible reports whether a task runs a reproducible script.
func IsReproducible(spec *weirv1.TaskSpec) bool {
	var config struct{ Reproducible bool }
	return spec.GetRole() == weirv1.Role_ROLE_COMMAND && json.Unmarshal([]byte(spec.GetConfig()), &config) == nil && config.Reproducible
}

// Slot returns a task id without its incarnation. A task shares its slot with the tasks that it replaces and that
// replace it.
func Slot(taskID string) string {
	if i := strings.LastIndexByte(taskID, '/'); i > 0 {
		return taskID[:i]
	}
	return taskID
}

// defaultServingMillis is the CPU weight, in thousandths of a CPU, of a serving process that reserves no CPU. It equals
// the default request of a task.
const defaultServingMillis = 250

// CPUShare returns a task's CPU weight in thousandths of a CPU. 0 means the kernel's default.
func CPUShare(spec *weirv1.TaskSpec) uint32 {
	millis := spec.GetResources().GetCpuMillis()
	if millis == 0 && spec.GetRole() == weirv1.Role_ROLE_SERVE {
		return defaultServingMillis
	}
	return millis
}

// ErrUnwanted is the cause with which a task is canceled when it leaves the desired state. Its exit is not a failure.
var ErrUnwanted = errors.New("its step no longer needs it")
