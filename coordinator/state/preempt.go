package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// This file applies the preemptions that the scheduler has chosen. A training job that is progressing first yields: it
// commits a checkpoint and pauses (PR2). Its processes are then stopped, and the step is requeued within the same
// attempt (PR1). All other steps are stopped immediately.

// A training job without a grace setting gets baseYieldTimeout for its last checkpoint, plus the time that a slow blob
// store needs to write it (PR4).
const (
	baseYieldTimeout        = 30 * time.Second
	slowStoreBytesPerSecond = 50 << 20
)

// reasonPreempted is the Step.reason of a command that the scheduler has preempted. It is part of the replicated state.
const reasonPreempted = "it was preempted"

// isPreemptible reports whether the scheduler may preempt a whole step. Commands are not preemptible by default.
func (m *Machine) isPreemptible(step *weirv1.Step) bool {
	if !m.Has(RulePreempt) || isDeploy(step) || step.Children != nil || isTraining(step) && !supportsCopies(step) {
		return false
	}
	if step.Preemptible != nil {
		return *step.Preemptible
	}
	return !slices.ContainsFunc(step.Groups, func(g *weirv1.TaskGroup) bool { return g.Role == weirv1.Role_ROLE_COMMAND })
}

// preemptibleIfStalled reports whether a step may be requeued when it is stalled, even if it is not preemptible (QU5).
func (m *Machine) preemptibleIfStalled(step *weirv1.Step) bool {
	return m.Has(RulePreempt) && isTraining(step) && supportsCopies(step)
}

// supportsCopies reports whether all joined processes of a training job support replication. Older releases, which do
// not, cannot yield either.
func supportsCopies(step *weirv1.Step) bool {
	return !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return isLive(t) && t.CpuClass != "" && !t.Copies })
}

// isYielding reports whether a live task is already stopping, so that its resources will be freed without another
// preemption.
func isYielding(step *weirv1.Step, task *weirv1.Task) bool {
	if !isLive(task) {
		return false
	}
	id, err := ParseTaskID(task.Id)
	return err != nil || step.Yield != nil || !isActive(step) || !holdsSlot(step, task, id)
}

// savedAt returns the time since which a step's work would be lost if it stopped now: that of its newest checkpoint, or
// its start. It is zero for a step that has not started and has no processes.
func savedAt(step *weirv1.Step) (at time.Time) {
	if step.StartedAt != nil {
		at = step.StartedAt.AsTime()
	} else if i := slices.IndexFunc(step.Tasks, isLive); i >= 0 {
		at = step.Tasks[i].PlacedAt.AsTime()
	} else {
		return time.Time{}
	}
	if saved := step.Checkpoint.GetCommittedAt(); saved != nil && saved.AsTime().After(at) {
		return saved.AsTime()
	}
	return at
}

// preempt applies preemptions, and skips the stale ones.
func (c change) preempt(preemptions []*weirv1.Preemption) error {
	var problems error
	for _, p := range preemptions {
		run := c.run(p.GetRunId())
		step := findStep(run, p.GetStep())
		switch {
		case step == nil || !isActive(step) || step.Attempt != p.Attempt || step.Yield != nil:
		case p.Grows && c.Has(RuleElasticCommands):
			problems = errors.Join(problems, c.restartResized(run, step, p.Reason))
		case p.TaskId != "":
			problems = errors.Join(problems, c.preemptSpare(run, step, p))
		case (c.isPreemptible(step) || p.Stalled && c.preemptibleIfStalled(step)) && holdsResources(step):
			problems = errors.Join(problems, c.preemptStep(run, step, cmp.Or(p.Reason, c.phrase(wording.StepPreempted, step.Name))))
		}
	}
	return problems
}

// requeue stops the processes of a step and requeues it at a user's request. The step need not be preemptible, and gets
// its full timeout again. reason is the message of the event.
func (c change) requeue(run *weirv1.Run, step *weirv1.Step, reason string) error {
	if !isActive(step) || !holdsResources(step) {
		return fmt.Errorf("%w: step %s of run %d has no process", ErrInvalid, step.Name, run.Number)
	}
	return c.update(run, func() error {
		c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_PREEMPTED, Step: step.Name, Message: reason})
		err := c.vacateStep(run, step, "it was requeued")
		step.WorkedMs = 0
		return err
	})
}

// holdsResources reports whether a step has a live process that holds a slot.
func holdsResources(step *weirv1.Step) bool {
	return slices.ContainsFunc(step.Tasks, func(task *weirv1.Task) bool {
		id, err := ParseTaskID(task.Id)
		return err == nil && isLive(task) && holdsSlot(step, task, id)
	})
}

func (c change) preemptStep(run *weirv1.Run, step *weirv1.Step, reason string) error {
	return c.update(run, func() error {
		c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_PREEMPTED, Step: step.Name, Message: reason})
		if !c.canProgress(step) {
			return c.vacateStep(run, step, reasonPreempted)
		}
		step.Yield = &weirv1.Yield{Until: timestamppb.New(c.now.Add(yieldTimeout(step)))}
		return nil
	})
}

// yieldTimeout returns how long a preempted training job may take for its last checkpoint.
func yieldTimeout(step *weirv1.Step) time.Duration {
	if step.GraceMs > 0 {
		return time.Duration(step.GraceMs) * time.Millisecond
	}
	return baseYieldTimeout + time.Duration(step.Checkpoint.GetRawBytes()/slowStoreBytesPerSecond)*time.Second
}

// canProgress reports whether a step is a training job with a responsive worker and a responsive copy of every
// partition.
func (m *Machine) canProgress(step *weirv1.Step) bool {
	if !isTraining(step) || !isAssigned(step) {
		return false
	}
	procs := rosterOf(step)
	if len(step.Assignment.Copies) == 0 && !procs.complete {
		return false
	}
	isUnreachable := func(task *weirv1.Task) bool { return !m.isReachable(task) }
	return slices.ContainsFunc(procs.workers, m.isReachable) && hasAllPartitions(step, slices.DeleteFunc(procs.servers, isUnreachable))
}

// completeYield requeues a yielding training job that has paused at a committed checkpoint.
func (c change) completeYield(o taskRef, version uint64) error {
	if o.step.GetYield() == nil || o.step.Checkpoint.GetVersion() < version {
		return fmt.Errorf("%w: no checkpoint was requested from task %s, or there is none at step %d", ErrStale, o.task.Id, version)
	}
	return c.update(o.run, func() error {
		return c.vacateStep(o.run, o.step, fmt.Sprintf("it was preempted at version %d", version))
	})
}

// settleYields requeues the yielding jobs of a run that can no longer write their last checkpoint, or have missed the
// deadline.
func (c change) settleYields(run *weirv1.Run) (err error) {
	for _, step := range run.Steps {
		if step.Yield == nil || c.canProgress(step) && c.now.Before(step.Yield.Until.AsTime()) {
			continue
		}
		reason := fmt.Sprintf("it was preempted, could not commit another checkpoint, and goes back to version %d", step.Checkpoint.GetVersion())
		err = errors.Join(err, c.vacateStep(run, step, reason))
	}
	return err
}

// deadlineOf returns the earliest timeout or yield deadline of a run, or zero if it has none.
func deadlineOf(run *weirv1.Run) time.Time {
	earliest := workflow.Deadline(run)
	for _, step := range run.Steps {
		if until := step.Yield.GetUntil(); until != nil && (earliest.IsZero() || until.AsTime().Before(earliest)) {
			earliest = until.AsTime()
		}
	}
	return earliest
}

// vacateStep marks all processes of a step as preempted, which stops them, and requeues the step.
func (c change) vacateStep(run *weirv1.Run, step *weirv1.Step, reason string) error {
	step.StartsShort = isTraining(step) && (step.StartsShort && !isAssigned(step) || !hasMinSize(step, c.isReachable))
	if a := step.Assignment; isAssigned(step) { // The next assignment starts a new lineage from the newest checkpoint.
		step.Assignment = &weirv1.Assignment{
			Training: a.Training, Fence: &weirv1.Fence{Incarnation: c.state.Incarnation, Index: c.index},
			Lineage: a.Lineage, Replicas: a.Replicas, Partitions: a.Partitions,
		}
	}
	step.Preemptions++
	c.preemptTasks(step)
	return workflow.RequeueStep(run, step.Name, reason, c.now)
}

// preemptTasks marks all processes of a step as preempted, and ends the round of a command gang.
func (c change) preemptTasks(step *weirv1.Step) {
	for _, task := range step.Tasks {
		task.Preempted = task.Preempted || isLive(task)
	}
	if step.Gang != nil {
		step.Gang = &weirv1.CommandGang{Attempt: step.Attempt, Round: roundOf(step) + 1}
	}
	c.releasePlaced(step)
}

// isReachable reports whether the node of a task is connected.
func (m *Machine) isReachable(task *weirv1.Task) bool { return m.node(task.Node).GetConnected() }
