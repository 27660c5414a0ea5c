package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// This file applies the preemptions that the scheduler has chosen. If a training job is making progress, it yields first: it
// commits a checkpoint and pauses (PR2). Its processes are then stopped, and the step is requeued within the same
// attempt (PR1). All other steps are stopped immediately.

// isPreemptible reports whether the scheduler may preempt a whole step. Commands are not preemptible by default.
func (m *Machine) isPreemptible(step *weirv1.Step) bool {
	if !m.Has(rules.Preempt) || proc.IsDeploy(step) || step.Children != nil || (proc.IsTraining(step) && !proc.SupportsCopies(step)) {
		return false
	}
	if step.Preemptible != nil {
		return *step.Preemptible
	}
	return !slices.ContainsFunc(step.Groups, func(g *weirv1.TaskGroup) bool { return g.Role == weirv1.Role_ROLE_COMMAND })
}

// preemptibleIfStalled reports whether a step may be requeued when it is stalled, even if it is not preemptible (QU5).
func (m *Machine) preemptibleIfStalled(step *weirv1.Step) bool {
	return m.Has(rules.Preempt) && proc.IsTraining(step) && proc.SupportsCopies(step)
}

// preempt applies preemptions, and skips the stale ones.
func (c change) preempt(preemptions []*weirv1.Preemption) error {
	var problems error
	for _, p := range preemptions {
		run := c.run(p.GetRunId())
		step := proc.FindStep(run, p.GetStep())
		switch {
		case step == nil || !proc.IsActive(step) || step.Attempt != p.Attempt || step.Yield != nil:
		case p.Grows && c.Has(rules.ElasticCommands):
			problems = errors.Join(problems, c.restartResized(run, step, p.Reason))
		case p.TaskId != "":
			problems = errors.Join(problems, c.preemptSpare(run, step, p))
		case (c.isPreemptible(step) || (p.Stalled && c.preemptibleIfStalled(step))) && proc.HoldsResources(step):
			problems = errors.Join(problems, c.preemptStep(run, step, cmp.Or(p.Reason, c.phrase(wording.StepPreempted, step.Name))))
		}
	}
	return problems
}

// requeue stops the processes of a step and requeues it at a user's request. The step need not be preemptible, and gets
// its full timeout again. reason is the message of the event.
func (c change) requeue(run *weirv1.Run, step *weirv1.Step, reason string) error {
	if !proc.IsActive(step) || !proc.HoldsResources(step) {
		return fmt.Errorf("%w: step %s of run %d has no process", rules.ErrInvalid, step.Name, run.Number)
	}
	return c.update(run, func() error {
		c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_PREEMPTED, Step: step.Name, Message: reason})
		err := c.vacateStep(run, step, "it was requeued")
		step.WorkedMs = 0
		return err
	})
}

func (c change) preemptStep(run *weirv1.Run, step *weirv1.Step, reason string) error {
	return c.update(run, func() error {
		c.emit(run, &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_PREEMPTED, Step: step.Name, Message: reason})
		if !c.canProgress(step) {
			return c.vacateStep(run, step, proc.ReasonPreempted)
		}
		step.Yield = &weirv1.Yield{Until: timestamppb.New(c.now.Add(proc.YieldTimeout(step)))}
		return nil
	})
}

// canProgress reports whether a step is a training job with a responsive worker and a responsive copy of every
// partition.
func (m *Machine) canProgress(step *weirv1.Step) bool {
	if !proc.IsTraining(step) || !proc.IsAssigned(step) {
		return false
	}
	procs := topology.RosterOf(step)
	if len(step.Assignment.Copies) == 0 && !procs.Complete {
		return false
	}
	isUnreachable := func(task *weirv1.Task) bool { return !m.isReachable(task) }
	return slices.ContainsFunc(procs.Workers, m.isReachable) && gangplan.HasAllPartitions(step, slices.DeleteFunc(procs.Servers, isUnreachable))
}

// completeYield requeues a yielding training job that has paused at a committed checkpoint.
func (c change) completeYield(o proc.Ref, version uint64) error {
	if o.Step.GetYield() == nil || o.Step.Checkpoint.GetVersion() < version {
		return fmt.Errorf("%w: no checkpoint was requested from task %s, or there is none at step %d", rules.ErrStale, o.Task.Id, version)
	}
	return c.update(o.Run, func() error {
		return c.vacateStep(o.Run, o.Step, fmt.Sprintf("it was preempted at version %d", version))
	})
}

// settleYields requeues the yielding jobs of a run that can no longer write their last checkpoint, or have missed the
// deadline.
func (c change) settleYields(run *weirv1.Run) (err error) {
	for _, step := range run.Steps {
		if step.Yield == nil || (c.canProgress(step) && c.now.Before(step.Yield.Until.AsTime())) {
			continue
		}
		reason := fmt.Sprintf("it was preempted, could not commit another checkpoint, and goes back to version %d", step.Checkpoint.GetVersion())
		err = errors.Join(err, c.vacateStep(run, step, reason))
	}
	return err
}

// vacateStep marks all processes of a step as preempted, which stops them, and requeues the step.
func (c change) vacateStep(run *weirv1.Run, step *weirv1.Step, reason string) error {
	step.StartsShort = proc.IsTraining(step) && ((step.StartsShort && !proc.IsAssigned(step)) || !gangplan.HasMinSize(step, c.isReachable))
	a := step.Assignment
	if proc.IsAssigned(step) { // The next assignment starts a new lineage from the newest checkpoint.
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
		task.Preempted = task.Preempted || proc.IsLive(task)
	}
	if step.Gang != nil {
		step.Gang = &weirv1.CommandGang{Attempt: step.Attempt, Round: proc.RoundOf(step) + 1}
	}
	c.releasePlaced(step)
}

// isReachable reports whether the node of a task is connected.
func (m *Machine) isReachable(task *weirv1.Task) bool { return m.Node(task.Node).GetConnected() }

// A training job with a range of workers needs only the minimum. The other workers are spares, which use idle capacity
// and release it immediately on demand. No slot is special: the most recently placed workers are the spares, so slots
// can have gaps and a spare can stand in for a lost worker (PR6).

// preemptSpare stops a spare worker, and reassigns its replicas in the same entry.
func (c change) preemptSpare(run *weirv1.Run, step *weirv1.Step, p *weirv1.Preemption) error {
	o, err := c.FindTask(p.TaskId)
	if err != nil || o.Step != step || !gangplan.IsSpare(step, o.Task) {
		return nil
	}
	if step.Gang != nil {
		return c.restartResized(run, step, "because "+p.Reason)
	}
	return c.update(run, func() error {
		o.Task.Preempted = true
		c.emit(run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_PREEMPTED, Step: step.Name, TaskId: o.Task.Id, Pid: o.Task.Pid,
			Message: cmp.Or(p.Reason, c.phrase(wording.SparePreempted, taskid.RoleName(o.ID.Role), o.ID.Index, o.Task.Node)),
		})
		c.releasePlaced(step)
		return c.assign(run, step)
	})
}

// drainedSpares returns loss reports for the workers on drained nodes whose training jobs have enough other workers.
// They need no replacement, so the drain does not wait for capacity.
func (m *Machine) drainedSpares(run *weirv1.Run) (lost []*weirv1.TaskStatus) {
	for _, step := range run.Steps {
		if !proc.IsElastic(step) || !proc.IsActive(step) {
			continue
		}
		var drained []*weirv1.TaskStatus
		others := uint32(0)
		for _, task := range gangplan.SlotHolders(step, weirv1.Role_ROLE_WORKER) {
			if node := m.Node(task.Node); node.GetConnected() && proc.IsEvacuating(node) {
				drained = append(drained, &weirv1.TaskStatus{TaskId: task.Id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: proc.EvictionExit(node)})
			} else if node.GetConnected() && task.CpuClass != "" && !proc.IsLate(task) {
				others++
			}
		}
		if others >= proc.GroupOf(step, weirv1.Role_ROLE_WORKER).Count {
			lost = append(lost, drained...)
		}
	}
	return lost
}
