package proc

import (
	"cmp"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// IsNewCheckpoint reports whether a task reports a checkpoint that the state does not have. A checkpoint saved during
// shutdown counts even if the step has already ended, because the next process starts only after this one has exited.
func IsNewCheckpoint(o Ref, saved *weirv1.Checkpoint) bool {
	if IsAbandoned(o) {
		return false
	}
	return saved.GetFile() != "" && o.ID.Role == weirv1.Role_ROLE_COMMAND && IsLive(o.Task) && saved.Version > o.Step.Checkpoint.GetVersion()
}

// InheritedByCommand returns the checkpoint of its parent from which a forked command resumes, or nil once it has its own.
func InheritedByCommand(run *weirv1.Run, step *weirv1.Step) *weirv1.Checkpoint {
	// All processes of a round must resume from the same checkpoint, even if one was recorded since the round began.
	hasOwn := step.GetCheckpoint() != nil && (step.Gang == nil || step.Gang.Saved > 0)
	if !step.GetReproducible() || run.Fork.GetStep() != step.Name || hasOwn || step.Replay.GetFirstLineage() > 0 {
		return nil
	}
	return run.Fork.Checkpoint
}

// RoundOf returns the current round of a command gang, or 0 for other steps. Processes of earlier rounds must exit.
func RoundOf(step *weirv1.Step) uint32 {
	switch {
	case step.Gang == nil:
		return 0
	case step.Gang.Attempt != step.Attempt:
		return 1
	}
	return max(step.Gang.Round, 1)
}

// CommandProgressOf returns the progress record of a command, which it creates if needed.
func CommandProgressOf(step *weirv1.Step) *weirv1.CommandProgress {
	if step.CommandProgress == nil {
		step.CommandProgress = new(weirv1.CommandProgress)
	}
	return step.CommandProgress
}

// IsAbandoned reports whether a task belongs to the start that its command has abandoned in order to start over.
func IsAbandoned(o Ref) bool {
	abandoned := o.Step.GetReplay().GetStartOver()
	return abandoned != nil && abandoned.Attempt == o.ID.Attempt && abandoned.Incarnation == o.ID.Incarnation
}

// IsTargetOf reports whether an injected fault is for the process of a task.
func IsTargetOf(o Ref, f *weirv1.Fault) bool {
	isSameSlot := f.GetRole() == o.ID.Role && f.GetIndex() == o.ID.Index
	return isSameSlot && o.ID.Attempt == 1 && o.ID.Incarnation == cmp.Or(f.GetProcess(), 1+o.Task.Requeues)
}
