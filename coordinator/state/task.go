package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/run/wording"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// isLive reports whether the task has, or is about to have, a process.
func isLive(task *weirv1.Task) bool {
	return task.State == weirv1.TaskState_TASK_STATE_PLACED || task.State == weirv1.TaskState_TASK_STATE_RUNNING
}

func hasLiveTasks(run *weirv1.Run) bool {
	return slices.ContainsFunc(run.Steps, func(step *weirv1.Step) bool { return slices.ContainsFunc(step.Tasks, isLive) })
}

// taskRef is a task together with the run and step, or the deployment, that owns it.
type taskRef struct {
	id         TaskID
	task       *weirv1.Task
	run        *weirv1.Run
	step       *weirv1.Step
	deployment *weirv1.Deployment
}

// isCurrent reports whether the task is still desired: its process should run, and its results count.
func (o taskRef) isCurrent() bool {
	if !isLive(o.task) {
		return false
	}
	return o.deployment != nil || isActive(o.step) && (holdsSlot(o.step, o.task, o.id) || isNeeded(o.step, o.task, o.id))
}

// isActive reports whether a step may have processes.
func isActive(step *weirv1.Step) bool {
	return step.State == weirv1.StepState_STEP_STATE_QUEUED || step.State == weirv1.StepState_STEP_STATE_RUNNING
}

// findTask returns the task with the given id. It returns ErrStale for a task that was replaced, which fences off all
// further reports from its process.
func (m *Machine) findTask(taskID string) (taskRef, error) {
	id, err := ParseTaskID(taskID)
	if err != nil {
		return taskRef{}, err
	}
	o := taskRef{id: id}
	var tasks []*weirv1.Task
	if id.Serves() {
		o.deployment = m.deploymentOf(id)
		tasks = o.deployment.GetTasks()
	} else {
		o.run = m.run(id.Run)
		o.step = findStep(o.run, id.Step)
		first, end := slotRange(o.step.GetTasks(), id)
		tasks = o.step.GetTasks()[first:end]
	}
	for _, task := range tasks {
		if task.Id == taskID {
			o.task = task
			return o, nil
		}
	}
	return taskRef{}, fmt.Errorf("%w: task %s", ErrStale, taskID)
}

// observe applies an agent's status report for a task.
func (c change) observe(status *weirv1.TaskStatus) error {
	o, err := c.findTask(status.GetTaskId())
	if err != nil {
		return err
	}
	c.recordCommandCheckpoint(o, status.Saved)
	c.applyJobReport(o, status.Job)
	c.recordSoftware(o, status.Software)
	switch status.State {
	case weirv1.TaskState_TASK_STATE_RUNNING:
		defer c.noteStartup(o)
		return errors.Join(c.observeRunning(o, status.Pid), c.recordIdleness(o, status.Idle))
	case weirv1.TaskState_TASK_STATE_ENDED, weirv1.TaskState_TASK_STATE_LOST:
		return c.observeEnd(o, status)
	}
	return fmt.Errorf("%w: task %s reported the unexpected state %v", ErrInvalid, status.TaskId, status.State)
}

// observeRunning moves a task from PLACED to RUNNING. Either its agent or the task itself may report that first.
func (c change) observeRunning(o taskRef, pid uint32) error {
	if o.task.State != weirv1.TaskState_TASK_STATE_PLACED {
		return nil
	}
	o.task.State = weirv1.TaskState_TASK_STATE_RUNNING
	o.task.Pid = pid
	o.task.StartedAt = c.timestamp()
	if o.deployment != nil {
		return nil
	}
	return c.update(o.run, func() error {
		c.emit(o.run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_TASK_STARTED, Step: o.step.Name, TaskId: o.task.Id, Pid: pid,
			Message: c.phrase(wording.Started, RoleName(o.id.Role), o.id.Index, o.task.Node),
		})
		if o.startAwaits(isPlaced) {
			return nil
		}
		return c.startIfReady(o.run, o.step)
	})
}

// isComplete reports whether every slot of a step, except the spares, has a running process of the current attempt.
func isComplete(step *weirv1.Step) bool {
	for _, group := range step.Groups {
		running := uint32(0)
		for _, task := range step.Tasks {
			ended := step.Gang != nil && task.State == weirv1.TaskState_TASK_STATE_ENDED // A gang member may exit before the others start.
			if task.Role == group.Role && (task.State == weirv1.TaskState_TASK_STATE_RUNNING || ended) && !isDeparting(step, task) {
				running++
			}
		}
		if running < group.Count {
			return false
		}
	}
	return true
}

// observeEnd records the exit of a process, and applies the consequences to its step or deployment.
func (c change) observeEnd(o taskRef, status *weirv1.TaskStatus) error {
	if !isLive(o.task) {
		return nil
	}
	if status.Pid != 0 {
		// The exit may be the only report of a short-lived process.
		if err := c.observeRunning(o, status.Pid); err != nil {
			return err
		}
	}
	desired := o.isCurrent()
	exit := mergeExits(o.task.Exit, status.Exit)
	o.task.State = weirv1.TaskState_TASK_STATE_ENDED
	o.task.Exit = exit
	o.task.EndedAt = c.timestamp()
	if !desired {
		if o.run != nil {
			c.touch(o.run)
		}
		removeReplaced(o)
		return nil
	}
	if o.deployment != nil {
		return c.loseReplica(o)
	}
	return c.update(o.run, func() error {
		if cached := c.cacheHit(o, status); cached != nil {
			o.step.ReusedFrom, o.step.Software = cached.From, proto.CloneOf(status.Software)
			return workflow.SucceedStep(o.run, o.step.Name, cached.Outputs, c.now)
		}
		if status.State == weirv1.TaskState_TASK_STATE_ENDED && !c.neverStarted(o) {
			if o.id.Role == weirv1.Role_ROLE_COMMAND {
				return c.finishCommand(o, status.Outputs)
			}
			exit.Message = cmp.Or(exit.Message, "ended without outputs")
		}
		return c.loseTask(o)
	})
}

// mergeExits combines the failure that a task reported before it exited with the exit that its agent observed.
func mergeExits(reported, seen *weirv1.Exit) *weirv1.Exit {
	exit := new(weirv1.Exit)
	if seen != nil {
		exit = proto.CloneOf(seen)
	}
	exit.Message = cmp.Or(reported.GetMessage(), exit.Message)
	exit.Permanent = exit.Permanent || reported.GetPermanent()
	exit.Rejected = exit.Rejected || reported.GetRejected()
	exit.NeededMemoryBytes = max(exit.NeededMemoryBytes, reported.GetNeededMemoryBytes())
	return exit
}

// loseTask marks a task of a step as lost, and fails the attempt if it may not be replaced. Otherwise its slot is left
// empty for the scheduler to fill.
func (c change) loseTask(o taskRef) error {
	o.task.State = weirv1.TaskState_TASK_STATE_LOST
	event := c.lostEvent(o)
	event.Step = o.step.Name
	if workflow.IsJob(o.run) && o.task.Exit.GetWithNode() && !c.neverStarted(o) {
		return c.loseJobNode(o, event)
	}
	if c.Has(RuleWear) {
		err := c.applyRestartPolicy(o, event)
		c.abortRound(o.step, o.id)
		if len(o.step.Assignment.GetCopies()) > 0 && isActive(o.step) {
			err = errors.Join(err, c.assign(o.run, o.step))
			c.backOffCrashLoop(o)
		}
		return err
	}
	c.emit(o.run, event)
	if !o.task.Exit.GetPermanent() && o.step.Restarts < o.step.MaxRestarts {
		o.step.Restarts++
		return nil
	}
	return c.failByTask(o, event.Message)
}

// lostEvent returns the event for a lost task.
func (c change) lostEvent(o taskRef) *weirv1.Event {
	return &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, TaskId: o.task.Id, Pid: o.task.Pid, Exit: proto.CloneOf(o.task.Exit),
		Message: c.processPhrase(o) + c.phrase.Exit(o.task.Exit),
	}
}

// processPhrase names a process and its node at the start of a message.
func (c change) processPhrase(o taskRef) string {
	return c.phrase(wording.Process, RoleName(o.id.Role), o.id.Index, o.task.Node)
}

// failByTask fails the attempt of a lost task.
func (c change) failByTask(o taskRef, message string) error {
	failure := &weirv1.Failure{Step: o.step.Name, Attempt: o.step.Attempt, Task: proto.CloneOf(o.task), Message: c.plain(message)}
	return workflow.FailStep(o.run, o.step.Name, failure, c.now)
}

// releasePlaced ends the undesired tasks of a step that have not been seen running, because their agent may never start
// them and would then report nothing. Running tasks stay RUNNING until their agent reports their exit.
func (c change) releasePlaced(step *weirv1.Step) {
	for _, task := range step.Tasks {
		id, err := ParseTaskID(task.Id)
		outdated := err != nil || !isActive(step) || !isCurrentSlot(step, id) || task.Preempted
		if outdated && task.State == weirv1.TaskState_TASK_STATE_PLACED {
			task.State = weirv1.TaskState_TASK_STATE_ENDED
			task.EndedAt = c.timestamp()
		}
	}
	if c.Has(RuleNodesReturn) {
		c.releaseDisconnected(step)
	}
}

// joinTask records that a task has connected to the leader, and its address.
func (c change) joinTask(hello *weirv1.TaskHello) error {
	o, err := c.currentTask(hello.GetTaskId())
	if err != nil {
		return err
	}
	if o.id.Role == weirv1.Role_ROLE_PS && hello.Address == "" {
		return fmt.Errorf("%w: parameter server %s has no address", ErrInvalid, hello.TaskId)
	}
	if err := c.observeRunning(o, hello.Pid); err != nil {
		return err
	}
	o.task.Address, o.task.Certificate, o.task.Frames = hello.Address, hello.Certificate, hello.Frames && c.Has(RulePools)
	// A nonempty CPU class also marks the task as joined.
	o.task.CpuClass = cmp.Or(hello.CpuClass, "unknown")
	o.task.Copies = hello.Copies && c.Has(RuleCopies)
	if o.deployment != nil {
		return nil
	}
	defer c.noteStartup(o)
	return c.update(o.run, func() error {
		if o.startAwaits(isJoining) {
			return nil
		}
		return c.assign(o.run, o.step)
	})
}

// deliver applies a result that a task has reported. Only tasks that are still desired count.
func (c change) deliver(delivery *weirv1.TaskDelivery) error {
	o, err := c.currentTask(delivery.GetTaskId())
	if err != nil {
		return err
	}
	switch reported := delivery.Delivery.(type) {
	case *weirv1.TaskDelivery_Failure:
		// The failure takes effect when the agent reports the exit.
		o.task.Exit = &weirv1.Exit{Message: reported.Failure.GetMessage(), Permanent: reported.Failure.GetPermanent() && mayFailPermanently(o, reported.Failure)}
		o.task.Exit.Rejected = reported.Failure.GetRejected() && c.Has(RuleNodeHealth)
		if c.Has(RuleMemory) {
			o.task.Exit.NeededMemoryBytes = reported.Failure.GetNeededMemoryBytes()
		}
		return nil
	case *weirv1.TaskDelivery_Serving:
		if o.deployment == nil {
			return fmt.Errorf("%w: task %s is not a serving task", ErrInvalid, delivery.TaskId)
		}
		return c.recordServing(o, reported.Serving)
	case *weirv1.TaskDelivery_Outputs:
		if o.step == nil {
			return fmt.Errorf("%w: task %s does not belong to a step", ErrInvalid, delivery.TaskId)
		}
		return c.update(o.run, func() error { return c.succeed(o.run, o.step, reported.Outputs.GetOutputs()) })
	case *weirv1.TaskDelivery_Yielded:
		return c.completeYield(o, reported.Yielded)
	}
	return fmt.Errorf("%w: unknown delivery of task %s", ErrInvalid, delivery.TaskId)
}

// succeed finishes a step with its outputs, and registers the model of an export step.
func (c change) succeed(run *weirv1.Run, step *weirv1.Step, outputs map[string]string) error {
	if workflow.TraitsOf(step.Operator).Exports {
		if err := c.registerModel(run, step, outputs); err != nil {
			return workflow.FailStep(run, step.Name, &weirv1.Failure{
				Step: step.Name, Attempt: step.Attempt, Message: err.Error(),
			}, c.now)
		}
	}
	return workflow.SucceedStep(run, step.Name, outputs, c.now)
}

func describeSlot(id TaskID) string { return fmt.Sprintf("%s %d", RoleName(id.Role), id.Index) }
