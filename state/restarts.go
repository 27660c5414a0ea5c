package state

import (
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/job/exact"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// maxSameExits is how many processes in one slot of a training job may exit in the same way at the same version
	// before the attempt fails as a crash loop (RS2).
	maxSameExits = 3
	// maxHarmlessExits replaces maxSameExits while other processes do the slot's work. Those processes may be in the
	// middle of a long training step, and failing the attempt would discard everything since the last checkpoint. With
	// the backoff of backOffCrashLoop, this limit gives them two minutes.
	maxHarmlessExits = 10
)

// applyRestartPolicy decides whether a lost process of a step is replaced or fails the attempt (RS1 to RS3). A job that
// runs for weeks must survive many unrelated losses, while a job that makes no progress must fail quickly.
func (c change) applyRestartPolicy(o proc.Ref, event *weirv1.Event) error {
	step, reached := o.Step, c.progressOf(o)
	event.Version = reached.GetVersion()
	simultaneous, harmless := c.diedTogether(o), topology.IsHarmless(o)
	sameExits := c.countSameExits(o, reached, harmless || proc.KeepsVersions(o))
	requeued := c.requeueTask(o, event) || c.growMemory(o, event)
	c.emit(o.Run, event)
	if requeued {
		c.endStart(o, true)
		return nil
	}
	if c.mustNotRepeat(o) {
		event.Message += c.phrase(wording.NotRepeated)
		return c.failByTask(o, event.Message)
	}
	blameless := c.isBlameless(o) || c.lostToLink(o)
	c.endStart(o, blameless)
	if blameless {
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
	case o.Task.Exit.GetPermanent():
	case sameExits >= maxSameExits && !harmless, sameExits >= maxHarmlessExits:
		message += c.phrase(wording.SameFailure, sameExits, event.Version)
	case harmless && o.ID.Role == weirv1.Role_ROLE_PS:
		event.Message += c.phrase(wording.Replicated)
		return nil
	case harmless:
		event.Message += c.phrase(wording.Reassigned)
		return nil
	case simultaneous:
		return nil
	case step.Restarts < step.MaxRestarts:
		step.Restarts++
		if c.Has(rules.Restarts) && !proc.IsTraining(step) {
			step.NotBefore = timestamppb.New(c.now.Add(workflow.Pause(step.Restarts)))
		}
		return nil
	}
	return c.failByTask(o, message)
}

// recordException notes the first exception of a start of a reproducible command, and reports whether it ends the step's
// default restarts (CK10).
func (c change) recordException(o proc.Ref) (endsRestarts bool) {
	exit, step := o.Task.Exit, o.Step
	if !c.Has(rules.ScriptFailures) || exit.GetException() == "" || !step.GetHasDefaultRestarts() {
		return false
	}
	if !proc.IsActive(step) || o.ID.Attempt != step.Attempt || proc.IsAbandoned(o) {
		return false
	}
	current := &weirv1.ScriptException{Exception: exit.Exception, LastStep: exit.LastStep, Attempt: o.ID.Attempt, Incarnation: o.ID.Incarnation}
	endsRestarts = exact.RepeatsException(step, current)
	progress := proc.CommandProgressOf(step)
	if progress.Exception.GetAttempt() != current.Attempt || progress.Exception.GetIncarnation() != current.Incarnation {
		progress.Exception = current
	}
	return endsRestarts
}

// failByException fails the attempt of a script that has repeated its exception. The task need not be the first of its gang
// to end, because a peer that loses its connection may be reported earlier.
func (c change) failByException(o proc.Ref) error {
	o.Task.State = weirv1.TaskState_TASK_STATE_LOST
	event := c.lostEvent(o)
	event.Step = o.Step.Name
	event.Message += c.phrase(wording.SameException, o.Task.Exit.LastStep)
	c.emit(o.Run, event)
	return c.failByTask(o, event.Message)
}

// mustNotRepeat reports whether a command that was lost with its node is unsafe to rerun: its step allows no restarts,
// retries or caching, and it has no checkpoint to resume from.
func (c change) mustNotRepeat(o proc.Ref) bool {
	return c.Has(rules.Restarts) && o.ID.Role == weirv1.Role_ROLE_COMMAND && o.Task.Exit.GetWithNode() && !c.neverStarted(o) &&
		o.Step.MaxRestarts == 0 && o.Step.MaxAttempts <= 1 && !o.Step.Reuse && (o.Step.Checkpoint == nil || !c.Has(rules.Saved))
}

// progressOf returns the version that a task's training job has reached, which is at least that of its newest
// checkpoint. It returns nil for other steps.
func (c change) progressOf(o proc.Ref) *weirv1.Reached {
	if !proc.IsTraining(o.Step) {
		return nil
	}
	reached := &weirv1.Reached{Training: o.Run.Id + "/" + o.Step.Name}
	for _, progress := range c.progress {
		if progress.GetTraining() == reached.Training {
			reached.Version, reached.Doubt = progress.Version, progress.Doubt
		}
	}
	if version := o.Step.Checkpoint.GetVersion(); version > reached.Version {
		reached.Version = version
	}
	return reached
}

// neverStarted reports whether a task ended without a process because its node was lost or stopped, rather than because
// the process failed to start.
func (c change) neverStarted(o proc.Ref) bool {
	exit := o.Task.Exit
	return c.Has(rules.Wear) && o.Task.StartedAt == nil && exit.GetCode() == 0 && !exit.GetPermanent()
}

// diedTogether reports whether a step has just lost another process. A node failure that kills many
// processes thus counts once, while a replacement that dies before the gang is complete counts again.
func (c change) diedTogether(o proc.Ref) bool {
	step, lost := o.Step, o.Task
	if len(step.Assignment.GetCopies()) > 0 {
		return c.hasRecentLoss(o)
	}
	if c.Has(rules.Chains) && !proc.IsTraining(step) && o.ID.Role == weirv1.Role_ROLE_WORKER {
		return !c.now.After(step.NotBefore.AsTime()) // No replacement has started since the last loss.
	}
	if step.Assignment == nil || !proc.IsMember(step.Assignment, lost.Id) {
		return false
	}
	isLost := func(member *weirv1.Member) bool {
		return member.TaskId != lost.Id && !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Id == member.TaskId && proc.IsLive(t) })
	}
	return slices.ContainsFunc(step.Assignment.Workers, isLost) || slices.ContainsFunc(step.Assignment.Servers, isLost)
}

// countSameExits returns how many consecutive processes in the slot of a lost task, including this one, exited in the
// same way at the same version. It returns 1 for steps that do not train, and for a process that was lost with its
// node. monotonic means that such a loss causes no rollback, so any higher version is progress.
func (c change) countSameExits(o proc.Ref, reached *weirv1.Reached, monotonic bool) int {
	same := 1
	if exit := o.Task.Exit; reached == nil || (exit.GetCode() == 0 && exit.GetSignal() == "" && !exit.GetOutOfMemory()) {
		return same
	}
	for _, event := range slices.Backward(o.Run.Events) {
		id, err := taskid.Parse(event.TaskId)
		if event.Kind != weirv1.EventKind_EVENT_KIND_TASK_LOST || err != nil ||
			id.Step != o.ID.Step || id.Attempt != o.ID.Attempt || id.Role != o.ID.Role || id.Index != o.ID.Index {
			continue
		}
		distance := max(event.Version, reached.GetVersion()) - min(event.Version, reached.GetVersion())
		if distance > reached.Doubt || (monotonic && event.Version < reached.Version) || !proc.SameExit(event.Exit, o.Task.Exit) {
			break
		}
		same++
	}
	return same
}

// A task that its node cannot start is requeued: it is placed again without using up an attempt or a restart.
//
// After a node fault the node is quarantined, so the task moves or waits for the repair. After a rejection by a healthy
// node, either the node or the spec may be at fault: a misspelled program name is indistinguishable from a program that
// is missing only on this node. The task then avoids the node, and the failure counts only when no other node is left to
// try.

const (
	// maxRejections limits the nodes on which a task is tried, so that a mistake in a spec fails quickly on a large
	// cluster.
	maxRejections = 8
	// maxRequeues bounds the requeues of one slot, in case the task itself breaks the nodes on which it runs.
	maxRequeues = 32
)

// requeueTask reports whether a lost task is requeued. If so, it records that in the task and in the message of event.
func (c change) requeueTask(o proc.Ref, event *weirv1.Event) bool {
	task, exit := o.Task, o.Task.Exit
	if !c.Has(rules.NodeHealth) || (!exit.GetNodeFault() && !exit.GetRejected()) || task.Requeues >= maxRequeues || proc.RepeatsScript(o) {
		return false
	}
	if !exit.NodeFault {
		avoided, _ := proc.Rejections(o.Peers())
		// The slots of a job are placed independently, so a task may be placed on a node that has just rejected another
		// slot's task.
		tried := task.RejectedBy
		if o.Step.GetGang() != nil {
			tried = avoided
		}
		if slices.Contains(tried, task.Node) || len(tried)+1 >= maxRejections || !c.hasOtherNode(o, append(avoided, task.Node)) {
			if others := slices.DeleteFunc(slices.Clone(tried), func(node string) bool { return node == task.Node }); len(others) > 0 {
				event.Message += c.phrase(wording.RejectedToo, strings.Join(others, ", "))
			}
			return false
		}
		task.RejectedBy = append(slices.Clip(task.RejectedBy), task.Node)
	}
	task.Requeues++
	event.Message = c.phrase(wording.Rejected, taskid.RoleName(o.ID.Role), o.ID.Index, task.Node, exit.Message) + c.phrase(wording.Requeued)
	return true
}

// hasOtherNode reports whether a schedulable node that is not in avoided matches the task's node selector. The scheduler
// decides whether the task fits on that node. If it does not fit, the task returns to a node that rejected it, and fails
// there.
func (c change) hasOtherNode(o proc.Ref, avoided []string) bool {
	isQuarantined := c.quarantineChecker()
	return slices.ContainsFunc(c.state.Nodes, func(node *weirv1.Node) bool {
		if proc.IsEvacuating(node) || isQuarantined(node) || slices.Contains(avoided, node.Name) {
			return false
		}
		if o.Deployment != nil {
			return schedule.Matches(node, deploy.GenerationOf(o.Deployment, o.Task.Id).Where)
		}
		return schedule.RunsSteps(node) && schedule.Matches(node, gangplan.SelectorOf(o.Step, o.ID.Role))
	})
}

// avoidRejections keeps a gang off the nodes that have rejected its tasks, if it can run without them. It reports whether
// any node has rejected the tasks, in which case the gang depends on the node list that schedulable returns.
func (m *Machine) avoidRejections(gang *schedule.Gang, schedulable func() []schedule.Node) (rejected bool) {
	id, err := taskid.Parse(gang.Tasks[0].TaskID)
	if err != nil {
		return false
	}
	var tasks []*weirv1.Task
	if id.Serves() {
		tasks = m.deploymentOf(id).GetTasks()
	} else if step := proc.FindStep(m.run(id.Run), id.Step); step != nil {
		tasks = proc.CurrentTasks(step)
	}
	nodes, message := proc.Rejections(tasks)
	if len(nodes) == 0 {
		return false
	}
	candidate := *gang
	candidate.Where = append(slices.Clip(gang.Where), schedule.NotOn(nodes))
	candidate.Note = strings.TrimSuffix(fmt.Sprintf("%s could not start it: %s", strings.Join(nodes, ", "), message), ": ")
	if schedule.CheckFeasible(schedulable(), candidate) == nil {
		*gang = candidate
	}
	return true
}

// The size of a user's model is unknown until its code has run, so a default memory reservation grows on demand (RS5).

const (
	// memoryUnit is the granularity of a grown reservation.
	memoryUnit = 128 << 20
	// maxDoubledMemory limits the growth after OOM kills, so that a leak does not take over the node.
	maxDoubledMemory = 8 << 30
)

// growMemory reports whether a lost task is placed again, at no cost, because its default memory was too small. If so,
// it raises the reservation of the task's role and rewrites event.
func (c change) growMemory(o proc.Ref, event *weirv1.Event) bool {
	group, exit, had := proc.GroupOf(o.Step, o.ID.Role), o.Task.Exit, o.Task.Resources.GetMemoryBytes()
	if !c.Has(rules.Memory) || o.Task.Requeues >= maxRequeues || group.GetResources() == nil {
		return false
	}
	current := group.Resources.MemoryBytes
	isRaised := c.Has(rules.OneRaise) && current > had // Another task has already raised it.
	switch needed := min(exit.GetNeededMemoryBytes(), 1<<60); {
	case needed > had:
		if isRaised && needed <= current+current/16 { // A request has a margin, and may depend on a measurement.
			needed = current
		} else {
			needed = (needed + memoryUnit - 1) / memoryUnit * memoryUnit
		}
		event.Kind, event.TaskId, event.Pid, event.Exit = weirv1.EventKind_EVENT_KIND_STEP, "", 0, nil // Nothing has failed.
		if c.raiseMemory(o.Step, group, needed) {
			event.Message = c.phrase(wording.MemoryRaised, o.Step.Name, group.Resources.MemoryBytes>>20, taskid.RoleName(o.ID.Role))
			break
		}
		group.MemoryGrows = false // The estimate may be too high, so the task runs with its current memory.
		event.Message = c.phrase(wording.MemoryShort, o.Step.Name, needed>>20, taskid.RoleName(o.ID.Role))
	case exit.GetOutOfMemory() && had > 0 && (isRaised || c.raiseAfterKill(o, group, event.Version)):
		event.Message = c.processPhrase(o) + c.phrase(wording.MemoryDoubled, had>>20, group.Resources.MemoryBytes>>20)
	default:
		return false
	}
	o.Task.Requeues++
	return true
}

// raiseAfterKill raises the memory reservation of a group after one of its tasks ran out of memory at the given version.
// It reports whether it succeeded.
func (c change) raiseAfterKill(o proc.Ref, group *weirv1.TaskGroup, version uint64) bool {
	had := o.Task.Resources.GetMemoryBytes()
	if had >= maxDoubledMemory {
		return false
	}
	// A script that dies before the first step has at most loaded its model, and training needs memory for several copies
	// of the model.
	isLoading := version == 0 && o.ID.Role == weirv1.Role_ROLE_WORKER && workflow.TraitsOf(o.Step.Operator).CustomLoop && o.Task.Requeues == 0
	if c.Has(rules.OneRaise) && isLoading && c.raiseMemory(o.Step, group, min(4*had, maxDoubledMemory)) {
		return true
	}
	return c.raiseMemory(o.Step, group, min(2*had, maxDoubledMemory))
}

// raiseMemory makes a group reserve at least this much memory per task. It returns false if the group's memory is
// fixed, or if the step would no longer fit the cluster.
func (c change) raiseMemory(step *weirv1.Step, group *weirv1.TaskGroup, bytes uint64) bool {
	if bytes <= group.Resources.MemoryBytes { // Another task has asked first.
		return true
	}
	var available, slots uint64
	for _, node := range c.state.Nodes {
		suits := func(g *weirv1.TaskGroup) bool { return schedule.Matches(node, gangplan.SelectorOf(step, g.Role)) }
		if !schedule.RunsSteps(node) || !slices.ContainsFunc(step.Groups, suits) {
			continue
		}
		available += node.Capacity.GetMemoryBytes()
		if suits(group) && (node.Largest == nil || node.Largest.MemoryBytes >= bytes) {
			slots += node.Capacity.GetMemoryBytes() / bytes
		}
	}
	if !group.MemoryGrows || slots < uint64(group.Count) {
		return false
	}
	total := uint64(group.Count) * bytes
	for _, other := range step.Groups {
		if other != group {
			total += uint64(other.Count) * other.Resources.GetMemoryBytes()
		}
	}
	if total > available {
		return false
	}
	if c.Has(rules.OneRaise) { // Running tasks may share the Resources message, and must keep their size.
		group.Resources = proto.CloneOf(group.Resources)
	}
	group.Resources.MemoryBytes = bytes
	return true
}
