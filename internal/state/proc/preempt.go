package proc

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// A training job without a grace setting gets baseYieldTimeout for its last checkpoint, plus the time that a slow blob
// store needs to write it (PR4).
const (
	baseYieldTimeout        = 30 * time.Second
	slowStoreBytesPerSecond = 50 << 20
)

// ReasonPreempted is the Step.reason of a command that the scheduler has preempted. It is part of the replicated state.
const ReasonPreempted = "it was preempted"

// IsYielding reports whether a live task is already stopping, so that its resources will be freed without another
// preemption.
func IsYielding(step *weirv1.Step, task *weirv1.Task) bool {
	return IsLive(task) && (step.Yield != nil || !IsActive(step) || IsDeparting(step, task))
}

// YieldTimeout returns how long a preempted training job may take for its last checkpoint.
func YieldTimeout(step *weirv1.Step) time.Duration {
	if step.GraceMs > 0 {
		return time.Duration(step.GraceMs) * time.Millisecond
	}
	return baseYieldTimeout + time.Duration(step.Checkpoint.GetRawBytes()/slowStoreBytesPerSecond)*time.Second
}

// SavedAt returns the time since which a step's work would be lost if it stopped now: that of its newest checkpoint, or
// its start. It is zero for a step that has not started and has no processes.
func SavedAt(step *weirv1.Step) (at time.Time) {
	if step.StartedAt != nil {
		at = step.StartedAt.AsTime()
	} else if i := slices.IndexFunc(step.Tasks, IsLive); i >= 0 {
		at = step.Tasks[i].PlacedAt.AsTime()
	} else {
		return time.Time{}
	}
	if saved := step.Checkpoint.GetCommittedAt(); saved != nil && saved.AsTime().After(at) {
		return saved.AsTime()
	}
	return at
}

// DeadlineOf returns the earliest timeout or yield deadline of a run, or zero if it has none.
func DeadlineOf(run *weirv1.Run) time.Time {
	earliest := workflow.Deadline(run)
	for _, step := range run.Steps {
		if until := step.Yield.GetUntil(); until != nil && (earliest.IsZero() || until.AsTime().Before(earliest)) {
			earliest = until.AsTime()
		}
	}
	return earliest
}
