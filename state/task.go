package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
)

// FindTask returns the task with the given id. It returns ErrStale for a task that was replaced, which fences off all
// further reports from its process.
func (m *Machine) FindTask(taskID string) (proc.Ref, error) {
	id, err := taskid.Parse(taskID)
	if err != nil {
		return proc.Ref{}, err
	}
	o := proc.Ref{ID: id}
	var tasks []*weirv1.Task
	if id.Serves() {
		o.Deployment = m.deploymentOf(id)
		tasks = o.Deployment.GetTasks()
	} else {
		o.Run = m.run(id.Run)
		o.Step = proc.FindStep(o.Run, id.Step)
		first, end := proc.SlotRange(o.Step.GetTasks(), id)
		tasks = o.Step.GetTasks()[first:end]
	}
	for _, task := range tasks {
		if task.Id == taskID {
			o.Task = task
			return o, nil
		}
	}
	return proc.Ref{}, fmt.Errorf("%w: task %s", rules.ErrStale, taskID)
}

// observe applies an agent's status report for a task.
func (c change) observe(status *weirv1.TaskStatus) error {
	o, err := c.FindTask(status.GetTaskId())
	if err != nil {
		return err
	}
	c.recordCommandCheckpoint(o, status.Saved)
	c.applyJobReport(o, status.Job)
	c.recordSoftware(o, status.Software)
	if c.reportsNewHyperparameters(o, status) {
		c.setHyperparameters(o.Step, status.Hyperparameters)
		c.touch(o.Run)
	}
	if err := c.recordWorkingCopies(o, status); err != nil {
		return err
	}
	if err := c.settleEarlierLoss(o); err != nil {
		return err
	}
	if err := c.recordFindings(o, status); err != nil {
		return err
	}
	switch status.State {
	case weirv1.TaskState_TASK_STATE_RUNNING:
		defer c.noteStartup(o)
		return errors.Join(c.observeRunning(o, status.Pid), c.recordIdleness(o, status.Idle))
	case weirv1.TaskState_TASK_STATE_ENDED, weirv1.TaskState_TASK_STATE_LOST:
		if c.savesBeforeEviction(o) && proto.Equal(status.Exit, proc.EvictionExit(c.Node(o.Task.Node))) {
			return c.evictScript(o)
		}
		if err := c.noteLostLog(o, status.LostLogLines); err != nil {
			return err
		}
		return c.observeEnd(o, status)
	}
	return fmt.Errorf("%w: task %s reported the unexpected state %v", rules.ErrInvalid, status.TaskId, status.State)
}

// noteLostLog warns that the log of a task is incomplete.
func (c change) noteLostLog(o proc.Ref, lines uint64) error {
	if lines == 0 || !c.Has(rules.LostLogs) || o.Step == nil || !proc.IsLive(o.Task) {
		return nil
	}
	return c.update(o.Run, func() error {
		c.addWarning(o.Run, o.Step, fmt.Sprintf("its log is incomplete, because the blob store was full or unavailable (lost lines: %d)", lines))
		return nil
	})
}

// observeRunning moves a task from PLACED to RUNNING. Either its agent or the task itself may report that first.
func (c change) observeRunning(o proc.Ref, pid uint32) error {
	if o.Task.State != weirv1.TaskState_TASK_STATE_PLACED {
		return nil
	}
	o.Task.State = weirv1.TaskState_TASK_STATE_RUNNING
	o.Task.Pid = pid
	o.Task.StartedAt = c.timestamp()
	if o.Deployment != nil {
		return nil
	}
	return c.update(o.Run, func() error {
		c.emit(o.Run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_TASK_STARTED, Step: o.Step.Name, TaskId: o.Task.Id, Pid: pid,
			Message: c.phrase(wording.Started, taskid.RoleName(o.ID.Role), o.ID.Index, o.Task.Node),
		})
		if o.StartAwaits(proc.IsPlaced) {
			return nil
		}
		return c.startIfReady(o.Run, o.Step)
	})
}

// observeEnd records the exit of a process, and applies the consequences to its step or deployment.
func (c change) observeEnd(o proc.Ref, status *weirv1.TaskStatus) error {
	if !proc.IsLive(o.Task) {
		return nil
	}
	if status.Pid != 0 {
		// The exit may be the only report of a short-lived process.
		if err := c.observeRunning(o, status.Pid); err != nil {
			return err
		}
	}
	desired := o.IsCurrent()
	exit := proc.MergeExits(o.Task.Exit, status.Exit)
	o.Task.State = weirv1.TaskState_TASK_STATE_ENDED
	o.Task.Exit = exit
	o.Task.EndedAt = c.timestamp()
	c.recordGPUFailure(o, status.Exit)
	recordFiredFault(o)
	c.recordMetrics(o, status)
	if c.recordException(o) {
		return c.update(o.Run, func() error { return c.failByException(o) })
	}
	if !desired {
		if o.Run != nil {
			c.warnOfUnfiredFaults(o.Run, o.Step)
			c.touch(o.Run)
		}
		topology.RemoveReplaced(o)
		return nil
	}
	if o.Deployment != nil {
		return c.loseReplica(o)
	}
	return c.update(o.Run, func() error {
		if cached := c.cacheHit(o, status); cached != nil {
			o.Step.ReusedFrom, o.Step.Software = cached.From, proto.CloneOf(status.Software)
			c.setMetrics(o.Run, o.Step, cached.Metrics, cached.MetricSummaries)
			c.setHyperparameters(o.Step, cached.Hyperparameters)
			return workflow.SucceedStep(o.Run, o.Step.Name, cached.Outputs, c.now)
		}
		if status.State == weirv1.TaskState_TASK_STATE_ENDED && !c.neverStarted(o) {
			if o.ID.Role == weirv1.Role_ROLE_COMMAND {
				return c.finishCommand(o, status)
			}
			exit.Message = cmp.Or(exit.Message, "ended without outputs")
		}
		return c.loseTask(o)
	})
}

// loseTask marks a task of a step as lost, and fails the attempt if it may not be replaced. Otherwise its slot is left
// empty for the scheduler to fill.
func (c change) loseTask(o proc.Ref) error {
	o.Task.State = weirv1.TaskState_TASK_STATE_LOST
	event := c.lostEvent(o)
	event.Step = o.Step.Name
	if workflow.IsJob(o.Run) && o.Task.Exit.GetWithNode() && !c.neverStarted(o) {
		return c.loseJobNode(o, event)
	}
	if c.Has(rules.Wear) {
		err := c.applyRestartPolicy(o, event)
		c.abortRound(o.Step, o.ID)
		if len(o.Step.Assignment.GetCopies()) > 0 && proc.IsActive(o.Step) {
			err = errors.Join(err, c.assign(o.Run, o.Step))
			c.backOffCrashLoop(o)
		}
		return err
	}
	c.emit(o.Run, event)
	if !o.Task.Exit.GetPermanent() && o.Step.Restarts < o.Step.MaxRestarts {
		o.Step.Restarts++
		return nil
	}
	return c.failByTask(o, event.Message)
}

// lostEvent returns the event for a lost task.
func (c change) lostEvent(o proc.Ref) *weirv1.Event {
	return &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_TASK_LOST, TaskId: o.Task.Id, Pid: o.Task.Pid, Exit: proto.CloneOf(o.Task.Exit),
		Message: c.processPhrase(o) + c.phrase.Exit(o.Task.Exit),
	}
}

// processPhrase names a process and its node at the start of a message.
func (c change) processPhrase(o proc.Ref) string {
	return c.phrase(wording.Process, taskid.RoleName(o.ID.Role), o.ID.Index, o.Task.Node)
}

// failByTask fails the attempt of a lost task.
func (c change) failByTask(o proc.Ref, message string) error {
	failure := &weirv1.Failure{Step: o.Step.Name, Attempt: o.Step.Attempt, Task: proto.CloneOf(o.Task), Message: c.plain(message)}
	return workflow.FailStep(o.Run, o.Step.Name, failure, c.now)
}

// releasePlaced ends the undesired tasks of a step that have not been seen running, because their agent may never start
// them and would then report nothing. Running tasks stay RUNNING until their agent reports their exit.
func (c change) releasePlaced(step *weirv1.Step) {
	for _, task := range step.Tasks {
		id, err := taskid.Parse(task.Id)
		outdated := err != nil || !proc.IsActive(step) || !proc.IsCurrentSlot(step, id) || task.Preempted
		if outdated && task.State == weirv1.TaskState_TASK_STATE_PLACED {
			task.State = weirv1.TaskState_TASK_STATE_ENDED
			task.EndedAt = c.timestamp()
		}
	}
	if c.Has(rules.NodesReturn) {
		c.releaseDisconnected(step)
	}
}

// joinTask records that a task has connected to the leader, and its address.
func (c change) joinTask(hello *weirv1.TaskHello) error {
	o, err := c.CurrentTask(hello.GetTaskId())
	if err != nil {
		return err
	}
	if (o.ID.Role == weirv1.Role_ROLE_PS || o.Task.Hosting != nil) && hello.Address == "" {
		return fmt.Errorf("%w: parameter server %s has no address", rules.ErrInvalid, hello.TaskId)
	}
	if err := c.observeRunning(o, hello.Pid); err != nil {
		return err
	}
	o.Task.Address, o.Task.Certificate, o.Task.Frames = hello.Address, hello.Certificate, hello.Frames && c.Has(rules.Pools)
	// A nonempty CPU class also marks the task as joined.
	o.Task.CpuClass = cmp.Or(hello.CpuClass, "unknown")
	o.Task.Copies = hello.Copies && c.Has(rules.Copies)
	if o.Deployment != nil {
		return nil
	}
	defer c.noteStartup(o)
	return c.update(o.Run, func() error {
		if o.StartAwaits(proc.IsJoining) {
			return nil
		}
		return c.assign(o.Run, o.Step)
	})
}

// deliver applies a result that a task has reported. Only tasks that are still desired count.
func (c change) deliver(delivery *weirv1.TaskDelivery) error {
	o, err := c.CurrentTask(delivery.GetTaskId())
	if err != nil {
		return err
	}
	switch reported := delivery.Delivery.(type) {
	case *weirv1.TaskDelivery_Failure:
		if revision := reported.Failure.GetRevision(); revision != nil && o.Step != nil && c.Precedents(o.Run, o.Step) != nil {
			return c.revise(o, revision)
		}
		// The failure takes effect when the agent reports the exit.
		o.Task.Exit = &weirv1.Exit{
			Message: reported.Failure.GetMessage(), Permanent: reported.Failure.GetPermanent() && topology.MayFailPermanently(o, reported.Failure),
		}
		o.Task.Exit.Rejected = reported.Failure.GetRejected() && c.Has(rules.NodeHealth)
		o.Task.Exit.LostCheckpoint = reported.Failure.GetLostCheckpoint() && c.Has(rules.Chains)
		if c.Has(rules.Memory) {
			o.Task.Exit.NeededMemoryBytes = reported.Failure.GetNeededMemoryBytes()
		}
		return nil
	case *weirv1.TaskDelivery_Serving:
		if o.Deployment == nil {
			return fmt.Errorf("%w: task %s is not a serving task", rules.ErrInvalid, delivery.TaskId)
		}
		if exits := reported.Serving.GetRuntimeExits(); len(exits) > 0 && c.Has(rules.ServingLosses) {
			for _, exit := range exits {
				c.recordLoss(o, &weirv1.ProcessLoss{Runtime: exit})
			}
			return nil
		}
		return c.recordServing(o, reported.Serving)
	case *weirv1.TaskDelivery_Outputs:
		if o.Step == nil {
			return fmt.Errorf("%w: task %s does not belong to a step", rules.ErrInvalid, delivery.TaskId)
		}
		return c.update(o.Run, func() error { return c.succeed(o.Run, o.Step, reported.Outputs.GetOutputs()) })
	case *weirv1.TaskDelivery_Yielded:
		return c.completeYield(o, reported.Yielded)
	}
	return fmt.Errorf("%w: unknown delivery of task %s", rules.ErrInvalid, delivery.TaskId)
}

// succeed finishes a step with its outputs, and registers the model of an export step.
func (c change) succeed(run *weirv1.Run, step *weirv1.Step, outputs map[string]string) error {
	if workflow.TraitsOf(step.Operator).Exports {
		if err := c.registerModel(run, step, outputs); err != nil {
			return c.failExport(run, step, err)
		}
	}
	return workflow.SucceedStep(run, step.Name, outputs, c.now)
}

// A training job of n processes starts with up to 2n entries, which report that a process is running or has joined.
// Only the last of each kind affects more than its own task, so the others must not cost O(n) (K6). The functions here
// recognize them. They never change the effect of an entry.

// startup is an entry that has changed one task of a training job, but nothing that the index derives from the run.
type startup struct {
	owner *owner
	node  string
}

// noteStartup exempts the run of o from reindexing if its job still waits for a process to join. The caller must have
// recorded only that o is running or has joined.
func (c change) noteStartup(o proc.Ref) {
	hasOtherEffects := slices.ContainsFunc(c.events, func(e RunEvent) bool { return e.Event.Kind != weirv1.EventKind_EVENT_KIND_TASK_STARTED })
	if hasOtherEffects || o.Run.GetJob() != nil || !o.StartAwaits(proc.IsJoining) {
		return
	}
	// If the entry has copied the run (K4), the index points to the tasks of the snapshot and must be rebuilt.
	if owner := c.lookup.runs[o.Run.Id]; slices.Contains(owner.usageByNode[o.Task.Node].tasks, o.Task) {
		c.lookup.startup = startup{owner, o.Task.Node}
	}
}

// The result of a step that runs the user's code also depends on what its node has installed, which is known only when the
// step has a node. The leader thus attaches the cached results to the queued step, each with its software digest.
// The agent of the first process compares them with the node's software, and reports a cache hit instead of starting.

// offerCached attaches a cached result to a step.
func (c change) offerCached(run *weirv1.Run, step *weirv1.Step, r *weirv1.Reuse) {
	step.Cached = slices.DeleteFunc(step.Cached, func(cached *weirv1.CachedResult) bool { return cached.Software == r.Software })
	result := &weirv1.CachedResult{Software: r.Software, Outputs: r.Outputs, Metrics: r.Metrics, From: r.From}
	if c.Has(rules.SavedScores) {
		result.MetricSummaries = r.MetricSummaries
	}
	if c.Has(rules.Experiments) {
		result.Hyperparameters = r.Hyperparameters
	}
	step.Cached = append(step.Cached, result)
	c.touch(run)
}

// reportsNewSoftware reports whether the software of a task changes what its step has recorded.
func (m *Machine) reportsNewSoftware(o proc.Ref, reported *weirv1.Software) bool {
	if reported == nil || o.Step == nil || !m.Has(rules.Flow) || !o.IsCurrent() {
		return false
	}
	known := o.Step.Software
	return known == nil || (known.Digest != reported.Digest && !known.Mixed)
}

// recordSoftware records the software of a task. A single command without a checkpoint starts from scratch, so only its
// last process counts.
func (c change) recordSoftware(o proc.Ref, reported *weirv1.Software) {
	if !c.reportsNewSoftware(o, reported) {
		return
	}
	if o.Step.Software == nil || (o.ID.Role == weirv1.Role_ROLE_COMMAND && o.Step.Gang == nil && o.Step.Checkpoint == nil) {
		o.Step.Software = proto.CloneOf(reported)
	} else {
		o.Step.Software.Mixed = true
	}
	c.touch(o.Run)
}

// cacheHit returns the cached result that the status of a task selects, or nil.
func (c change) cacheHit(o proc.Ref, status *weirv1.TaskStatus) *weirv1.CachedResult {
	for _, cached := range o.Step.Cached {
		if status.CacheHit && cached.Software == status.Software.GetDigest() && c.Has(rules.Flow) {
			return cached
		}
	}
	return nil
}
