package state

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// maxSameExits is how many processes in one slot of a training job may exit in the same way at the same version
	// before the attempt fails as a crash loop (RS2).
	maxSameExits = 3
	// maxHarmlessExits replaces maxSameExits while other processes do the slot's work. They may be in the middle of a
	// long training step, and failing the attempt would discard everything since the last checkpoint. With the backoff
	// of backOffCrashLoop, they get two minutes.
	maxHarmlessExits = 10
)

// applyRestartPolicy decides whether a lost process of a step is replaced or fails the attempt (RS1 to RS3). A job that
// runs for weeks must survive many unrelated losses, while a job that makes no progress must fail quickly.
func (c change) applyRestartPolicy(o taskRef, event *weirv1.Event) error {
	step, reached := o.step, c.progressOf(o)
	event.Version = reached.GetVersion()
	simultaneous, harmless := c.diedTogether(o), isHarmless(o)
	sameExits := c.countSameExits(o, reached, harmless || keepsVersions(o))
	requeued := c.requeueTask(o, event) || c.growMemory(o, event)
	c.emit(o.run, event)
	if requeued {
		c.endStart(o, true)
		return nil
	}
	if c.mustNotRepeat(o) {
		event.Message += c.phrase(wording.NotRepeated)
		return c.failByTask(o, event.Message)
	}
	blameless := c.isBlameless(o) || c.lostToLink(o)
	if c.endStart(o, blameless); blameless {
		return nil
	}
	c.resetRestarts(step)
	if reached.GetVersion() > step.Furthest {
		// The job may be up to Doubt versions past its last report. Only a version beyond that is progress.
		step.Furthest = reached.GetVersion() + reached.GetDoubt()
		step.Restarts = 0
	}
	message := event.Message
	switch {
	case o.task.Exit.GetPermanent():
	case sameExits >= maxSameExits && !harmless, sameExits >= maxHarmlessExits:
		message += c.phrase(wording.SameFailure, sameExits, event.Version)
	case harmless && o.id.Role == weirv1.Role_ROLE_PS:
		event.Message += c.phrase(wording.Replicated)
		return nil
	case harmless:
		event.Message += c.phrase(wording.Reassigned)
		return nil
	case simultaneous:
		return nil
	case step.Restarts < step.MaxRestarts:
		step.Restarts++
		if c.Has(RuleRestarts) && !isTraining(step) {
			step.NotBefore = timestamppb.New(c.now.Add(workflow.Pause(step.Restarts)))
		}
		return nil
	}
	return c.failByTask(o, message)
}

// mustNotRepeat reports whether a command that was lost with its node is unsafe to rerun: its step allows no restarts,
// retries or caching, and it has no checkpoint to resume from.
func (c change) mustNotRepeat(o taskRef) bool {
	return c.Has(RuleRestarts) && o.id.Role == weirv1.Role_ROLE_COMMAND && o.task.Exit.GetWithNode() && !c.neverStarted(o) &&
		o.step.MaxRestarts == 0 && o.step.MaxAttempts <= 1 && !o.step.Reuse && (o.step.Checkpoint == nil || !c.Has(RuleSaved))
}

// progressOf returns the version that a task's training job has reached, which is at least that of its newest
// checkpoint. It returns nil for other steps.
func (c change) progressOf(o taskRef) *weirv1.Reached {
	if !isTraining(o.step) {
		return nil
	}
	reached := &weirv1.Reached{Training: o.run.Id + "/" + o.step.Name}
	for _, progress := range c.progress {
		if progress.GetTraining() == reached.Training {
			reached.Version, reached.Doubt = progress.Version, progress.Doubt
		}
	}
	if version := o.step.Checkpoint.GetVersion(); version > reached.Version {
		reached.Version = version
	}
	return reached
}

// neverStarted reports whether a task ended without a process because its node was lost or stopped, rather than because
// the process failed to start.
func (c change) neverStarted(o taskRef) bool {
	exit := o.task.Exit
	return c.Has(RuleWear) && o.task.StartedAt == nil && exit.GetCode() == 0 && !exit.GetPermanent()
}

// diedTogether reports whether the current assignment has already lost another process. A node failure that kills many
// processes thus counts once, while a replacement that dies before the gang is complete counts again.
func (c change) diedTogether(o taskRef) bool {
	step, lost := o.step, o.task
	if len(step.Assignment.GetCopies()) > 0 {
		return c.hasRecentLoss(o)
	}
	if step.Assignment == nil || !isMember(step.Assignment, lost.Id) {
		return false
	}
	isLost := func(member *weirv1.Member) bool {
		return member.TaskId != lost.Id && !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Id == member.TaskId && isLive(t) })
	}
	return slices.ContainsFunc(step.Assignment.Workers, isLost) || slices.ContainsFunc(step.Assignment.Servers, isLost)
}

// countSameExits returns how many consecutive processes in the slot of a lost task, including this one, exited in the
// same way at the same version. It returns 1 for steps that do not train, and for a process that was lost with its
// node. monotonic means that such a loss causes no rollback, so any higher version is progress.
func (c change) countSameExits(o taskRef, reached *weirv1.Reached, monotonic bool) int {
	same := 1
	if exit := o.task.Exit; reached == nil || exit.GetCode() == 0 && exit.GetSignal() == "" && !exit.GetOutOfMemory() {
		return same
	}
	for _, event := range slices.Backward(o.run.Events) {
		id, err := ParseTaskID(event.TaskId)
		if event.Kind != weirv1.EventKind_EVENT_KIND_TASK_LOST || err != nil ||
			id.Step != o.id.Step || id.Attempt != o.id.Attempt || id.Role != o.id.Role || id.Index != o.id.Index {
			continue
		}
		distance := max(event.Version, reached.GetVersion()) - min(event.Version, reached.GetVersion())
		if distance > reached.Doubt || monotonic && event.Version < reached.Version || !sameExit(event.Exit, o.task.Exit) {
			break
		}
		same++
	}
	return same
}

// keepsVersions reports whether the loss of a process causes no rollback, even if the job must wait for its
// replacement.
func keepsVersions(o taskRef) bool {
	return len(o.step.Assignment.GetCopies()) > 0 && o.id.Role == weirv1.Role_ROLE_WORKER
}

func sameExit(a, b *weirv1.Exit) bool {
	return a.GetCode() == b.GetCode() && a.GetSignal() == b.GetSignal() && a.GetOutOfMemory() == b.GetOutOfMemory() && a.GetMessage() == b.GetMessage()
}
