package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/state/topology"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// assign maps replicas to workers and partitions to servers, once all processes of a training job have joined and
// whenever they change. The fence is the index of the current entry, so it increases with every assignment.
func (c change) assign(run *weirv1.Run, step *weirv1.Step) error {
	if proc.IsTraining(step) && c.isReplicated(step) {
		return c.planAssignment(run, step, nil)
	}
	if !proc.IsTraining(step) || !proc.IsComplete(step) {
		return nil
	}
	var workers, servers []*weirv1.Member
	for _, task := range step.Tasks {
		if id, err := taskid.Parse(task.Id); err != nil || !proc.IsCurrentSlot(step, id) || task.Preempted || !proc.IsLive(task) {
			continue
		}
		if task.CpuClass == "" {
			return nil // The process is running but has not joined.
		}
		member := &weirv1.Member{TaskId: task.Id, Address: task.Address, Certificate: task.Certificate}
		if task.Role == weirv1.Role_ROLE_PS {
			servers = append(servers, member)
		} else {
			workers = append(workers, member)
		}
	}
	config, err := topology.Of(step)
	if err != nil {
		return err
	}
	topology.DivideRanges(config.NumUnits(), workers)
	topology.DivideRanges(config.Partitions, servers)

	old := step.Assignment
	if topology.SameMembers(old.GetWorkers(), workers) && topology.SameMembers(old.GetServers(), servers) {
		return nil
	}
	next := &weirv1.Assignment{
		Training: run.Id + "/" + step.Name,
		Fence:    &weirv1.Fence{Incarnation: c.state.Incarnation, Index: c.index},
		Lineage:  old.GetLineage(), Restore: old.GetRestore(),
		Replicas: config.Replicas, Partitions: config.Partitions,
		Workers: workers, Servers: servers,
	}
	message := config.Describe(c.phrase, next)
	if !topology.SameMembers(old.GetServers(), servers) || len(old.GetCopies()) > 0 {
		// This is the first assignment, or the state of some partition is lost or on another server. All partitions
		// roll back to the checkpoint, the only version that they are known to share.
		next.Lineage++
		next.Restore = proto.CloneOf(step.Checkpoint)
		if old != nil {
			message += c.phrase(wording.Resumed, next.Restore.GetVersion())
		}
	}
	step.Assignment = next
	c.emit(run, &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_ASSIGNED, Step: step.Name, Fence: proto.CloneOf(next.Fence),
		Version: next.Restore.GetVersion(), Message: message,
	})
	return nil
}

// rollBack starts a new lineage with the same processes, in which all partitions restore the step's checkpoint.
func (c change) rollBack(run *weirv1.Run, step *weirv1.Step) error {
	if len(step.Assignment.Copies) > 0 {
		step.Assignment = proto.CloneOf(step.Assignment)
		for _, copies := range step.Assignment.Copies {
			copies.Listed, copies.Joining = nil, nil // Every copy is invalid.
		}
		return c.assign(run, step)
	}
	next := proto.CloneOf(step.Assignment)
	next.Fence = &weirv1.Fence{Incarnation: c.state.Incarnation, Index: c.index}
	next.Lineage++
	next.Restore = proto.CloneOf(step.Checkpoint)
	step.Assignment = next
	c.emit(run, &weirv1.Event{
		Kind: weirv1.EventKind_EVENT_KIND_ASSIGNED, Step: step.Name, Fence: proto.CloneOf(next.Fence),
		Version: next.Restore.GetVersion(), Message: c.phrase(wording.RolledBack, next.Restore.GetVersion()),
	})
	return nil
}

// If all its processes support partition replication, a training job continues when one is lost: the others take over
// its work immediately, and its replacement later gets a share back. The job rolls back to a checkpoint only if a
// partition loses every copy. training.Arrange moves copies one step at a time, whenever an entry reports that a copy
// or a process has joined or left.

// successorGracePeriod is how long the remaining servers wait before they rebuild the copies of a lost server. Its
// replacement has usually joined by then, and the data is transferred only once.
const successorGracePeriod = 10 * time.Second

// isReplicated reports whether a job's partitions are replicated, or will be from the next assignment on. All joined
// processes must support replication. A job that started without it switches only when a lost server forces a rollback
// anyway.
func (c change) isReplicated(step *weirv1.Step) bool {
	if !c.Has(rules.Copies) {
		return false
	}
	joined := 0
	for _, task := range step.Tasks {
		if proc.IsOfAttempt(task, step.Attempt) && proc.IsLive(task) && task.CpuClass != "" {
			if !task.Copies {
				return false
			}
			joined++
		}
	}
	old := step.Assignment
	isLost := func(m *weirv1.Member) bool {
		return !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Id == m.TaskId && proc.IsLive(t) })
	}
	isStarting := old == nil || (step.Preemptions > 0 && len(old.Servers) == 0)
	return joined > 0 && (isStarting || len(old.Copies) > 0 || slices.ContainsFunc(old.Servers, isLost))
}

// isHandingOver reports whether a process that is being moved off a drained or crowded node keeps working until its
// replacement has taken over.
func (c change) isHandingOver(o proc.Ref) bool {
	return c.Node(o.Task.Node).GetConnected() && o.Step != nil && proc.IsNeeded(o.Step, o.Task, o.ID) && !proc.IsLate(o.Task)
}

// planAssignment computes the next assignment of a job with replicated partitions. current holds the copies as modified by
// the current entry, or nil if it modified none.
func (c change) planAssignment(run *weirv1.Run, step *weirv1.Step, current []training.Copies) error {
	config, err := topology.Of(step)
	if err != nil {
		return err
	}
	procs, old := topology.RosterOf(step), step.Assignment
	started := proc.IsAssigned(step)
	mayRun := started || procs.Complete || (step.StartsShort && len(procs.Servers) >= gangplan.MinServers(step))
	if len(procs.Workers) < topology.MinWorkers(step) || len(procs.Servers) == 0 || !mayRun {
		step.AwaitsReplacementUntil = nil
		return nil // The job cannot progress until replacements join.
	}
	if c.awaitsReplacement(step, procs) {
		return nil
	}
	before := make([]training.Copies, config.Partitions)
	if started && len(old.Copies) == len(before) {
		before = training.GangOf(old).Partitions
	}
	if current == nil {
		current = before
	}
	servers := topology.ServersOf(step, procs)
	staying := slices.DeleteFunc(slices.Clone(servers), func(s training.Server) bool { return s.Leaving })
	desiredCopies := training.DesiredCopies(int(config.Copies), staying)
	current = training.Inherit(current, servers) // A joining copy succeeds the last listed one (B9).
	rollback := topology.HasLostPartition(current, servers)
	if rollback && !procs.Complete && !c.canRestoreAll(step, procs) {
		return nil
	}
	next := &weirv1.Assignment{
		Training: run.Id + "/" + step.Name,
		Fence:    &weirv1.Fence{Incarnation: c.state.Incarnation, Index: c.index},
		Lineage:  old.GetLineage(), Restore: old.GetRestore(),
		Replicas: config.Replicas, Partitions: config.Partitions,
		CopiesWanted: uint32(desiredCopies),
	}
	if !procs.Complete {
		next.CopiesWanted = max(next.CopiesWanted, old.GetCopiesWanted())
		next.ShortSince = old.GetShortSince()
		if next.ShortSince == nil {
			next.ShortSince = c.timestamp()
		}
	}
	if rollback {
		next.Lineage++
		next.Restore = proto.CloneOf(step.Checkpoint)
	}
	if c.Has(rules.SpareNodes) && config.Copies == 1 && topology.UsesSpareNodes(step) {
		training.FavorSpareNodes(servers, topology.NodesOf(procs.Workers), int(config.Partitions))
	}
	copies := training.Arrange(current, servers, desiredCopies)
	if rollback && c.Has(rules.EvenBackups) {
		training.BalanceBackups(copies, servers)
	}
	spansNodes := slices.ContainsFunc(servers, func(s training.Server) bool { return s.Node != servers[0].Node })
	if rollback && c.Has(rules.Interleaved) && spansNodes && config.Parallel.Shards <= 1 { // A shard's partitions stay together.
		training.Interleave(copies)
	}
	if !rollback && !procs.Complete && c.now.Sub(next.ShortSince.AsTime()) < successorGracePeriod {
		topology.LeaveToSuccessors(copies, current)
	}
	for i := range copies {
		// A copy that was lost and rejoins in the same entry starts from scratch. It needs a new fence even though the
		// list is unchanged.
		if rollback || !copies[i].Same(&before[i]) || !current[i].Same(&before[i]) {
			copies[i].Fence = training.FenceOf(next.Fence)
		}
		if rollback {
			copies[i].Inherited = wire.Fence{}
		}
		copies[i].Promoted = before[i].Promoted
		if rollback || copies[i].Primary() != before[i].Primary() {
			copies[i].Promoted = copies[i].Fence
		}
	}
	next.Workers = c.assignReplicas(step, config, procs)
	topology.WriteServers(next, procs.Servers, copies, func(task string) bool {
		return slices.ContainsFunc(staying, func(s training.Server) bool { return s.Task == task })
	})
	for _, task := range slices.Concat(procs.Workers, procs.Servers) {
		next.Preemptions += task.Preemptions
	}
	if old != nil {
		same := proto.CloneOf(next)
		// Keep the current assignment if only its fence would change.
		same.Fence = old.Fence
		if proto.Equal(same, old) {
			return nil
		}
	}
	step.Assignment = next
	c.releaseDisconnected(step)
	unfinished := slices.ContainsFunc(servers, func(s training.Server) bool { return s.Leaving && proc.IsMember(next, s.Task) })
	if message := config.DescribeChange(c.phrase, old, next, rollback); message != "" && (rollback || !unfinished) {
		c.emit(run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_ASSIGNED, Step: step.Name, Fence: proto.CloneOf(next.Fence),
			Version: next.Restore.GetVersion(), Message: message,
		})
	}
	return nil
}

// canRestoreAll reports whether the remaining servers should restore the checkpoint without waiting for replacements.
// They wait if none of them is in the current assignment and another server is about to join, or if the checkpoint
// would fill half of their memory.
func (c change) canRestoreAll(step *weirv1.Step, procs topology.Roster) bool {
	known := func(task *weirv1.Task) bool { return proc.IsMember(step.Assignment, task.Id) }
	if procs.ServerPending && !slices.ContainsFunc(procs.Servers, known) {
		return false
	}
	share := step.Checkpoint.GetRawBytes() / uint64(len(procs.Servers))
	memory := procs.Servers[0].Resources.GetMemoryBytes()
	return memory == 0 || share < memory/2 || len(procs.Servers) >= int(proc.GroupOf(step, weirv1.Role_ROLE_PS).GetCount())
}

// assignReplicas distributes replicas over the workers. While a worker is missing, the others keep their replicas,
// because an assignment interrupts only what it changes (B7), and the least loaded ones take the orphaned replicas. A
// new worker gets an equal share even if others are still missing.
func (c change) assignReplicas(step *weirv1.Step, config topology.Config, procs topology.Roster) []*weirv1.Member {
	previous := step.Assignment.GetWorkers()
	numUnits := config.NumUnits()
	before := make(map[string][]uint32, len(previous))
	for _, member := range previous {
		before[member.TaskId] = member.Indices
	}
	workers := make([]*weirv1.Member, len(procs.Workers))
	nodes := make([]string, len(procs.Workers))
	owned, numKnown := make([][]uint32, len(procs.Workers)), 0
	for i, task := range procs.Workers {
		workers[i], nodes[i] = topology.MemberOf(task), task.Node
		if units, known := before[task.Id]; known {
			owned[i] = slices.DeleteFunc(slices.Clone(units), func(unit uint32) bool { return unit >= numUnits })
			numKnown++
		}
	}
	isGrowing := numKnown < len(workers) && !slices.ContainsFunc(procs.Workers, func(t *weirv1.Task) bool { return t.Leaving })
	// The units of a model-parallel job are not the leaves of one tree.
	aligns := c.Has(rules.Subtrees) && config.Parallel.Shards <= 1 && len(workers) <= int(numUnits)
	switch divides := procs.Complete || isGrowing || numKnown == 0; {
	case divides && aligns:
		owned = training.DivideReplicas(int(numUnits), nodes)
	case divides:
		topology.DivideRanges(numUnits, workers)
		return workers
	case aligns:
		training.AdoptReplicas(int(numUnits), nodes, owned)
	default:
		topology.AdoptSingly(numUnits, owned)
	}
	if topology.CanRelieve(step, procs.Workers) {
		topology.RelieveStragglers(procs.Workers, owned)
	}
	for i, worker := range workers {
		worker.Indices = owned[i]
	}
	return workers
}

// simultaneousWindow is the time within which the losses of a replicated job count as one, as after a node failure.
const simultaneousWindow = time.Second

// applyCopyReport lists a copy that has caught up, or removes a lost copy (B4). A report counts only under the
// partition's current fence. The primary guarantees that it publishes nothing that the new copy lacks, but only for the
// set of copies under that fence. A primary reports itself as lost if it was promoted without a state from which it may
// continue.
func (c change) applyCopyReport(report *weirv1.CopyReport) error {
	run, step, err := c.FindTraining(report.GetTraining())
	if err != nil {
		return err
	}
	a := step.Assignment
	if !proc.IsActive(step) || !proc.IsAssigned(step) || a.Lineage != report.Lineage || int(report.Partition) >= len(a.Copies) {
		return fmt.Errorf("%w: partition %d of %s has no copies in lineage %d", rules.ErrStale, report.Partition, report.Training, report.Lineage)
	}
	current := training.GangOf(a).Partitions
	copies := &current[report.Partition]
	if copies.Fence != training.FenceOf(report.Fence) || !copies.Has(report.TaskId) || (report.Lost == "" && copies.Joining != report.TaskId) {
		return fmt.Errorf("%w: the copies of partition %d of %s have changed", rules.ErrStale, report.Partition, report.Training)
	}
	inChain := copies.Primary()
	if copies.Joining == report.TaskId {
		copies.Joining = ""
	}
	copies.Listed = slices.DeleteFunc(slices.Clone(copies.Listed), func(task string) bool { return task == report.TaskId })
	if report.Lost == "" {
		copies.Listed, copies.Inherited = append(copies.Listed, report.TaskId), wire.Fence{} // The report proves that the primary was able to continue.
	} else if o, err := c.FindTask(report.TaskId); err == nil {
		o.Task.Full = o.Task.Full || report.Full
	}
	if len(copies.Listed) == 0 {
		return c.update(run, func() error { return c.rollBack(run, step) })
	}
	return c.update(run, func() error {
		if err := c.planAssignment(run, step, current); err != nil || step.Assignment != a {
			return err
		}
		copies.Fence = wire.Fence{Incarnation: c.state.Incarnation, Index: c.index}
		if copies.Primary() != inChain {
			copies.Promoted = copies.Fence
		}
		step.Assignment = topology.AmendAssignment(a, current, copies.Fence)
		return nil
	})
}

// A job keeps progressing while one of its processes is in a crash loop, so the job's restart limit never ends the loop.
// Replacements therefore back off after more than maxQuickCrashes processes in a slot have each lived for less than
// crashLoopLifetime (RS3).
const (
	crashLoopLifetime = 5 * time.Second
	maxQuickCrashes   = 2
)

// backOffCrashLoop delays the replacements of a step if a slot is in a crash loop. Each loss recomputes the delay, so
// no replacement inherits the backoff of another slot. A stalled job gets no backoff, because its restart limit already
// ends the loop.
func (c change) backOffCrashLoop(o proc.Ref) {
	if !proc.IsActive(o.Step) || o.ID.Attempt != o.Step.Attempt {
		return // The attempt has failed, and the next one has its own backoff.
	}
	o.Step.NotBefore = nil
	if startedAt := cmp.Or(o.Task.StartedAt, o.Task.PlacedAt); o.Task.Exit.GetWithNode() || c.now.Sub(startedAt.AsTime()) >= crashLoopLifetime {
		o.Task.FailedStarts = 0
		return
	}
	o.Task.FailedStarts++
	if o.Task.FailedStarts > maxQuickCrashes && topology.AllMembersLive(o.Step) {
		o.Step.NotBefore = timestamppb.New(c.now.Add(workflow.Pause(o.Task.FailedStarts - maxQuickCrashes)))
	}
}

// hasRecentLoss reports whether the job lost a process in another slot within simultaneousWindow.
func (c change) hasRecentLoss(o proc.Ref) bool {
	for _, event := range slices.Backward(o.Run.Events) {
		if c.now.Sub(event.Time.AsTime()) > simultaneousWindow {
			return false
		}
		id, err := taskid.Parse(event.TaskId)
		if event.Kind == weirv1.EventKind_EVENT_KIND_TASK_LOST && err == nil && id.Step == o.ID.Step && id.Attempt == o.ID.Attempt &&
			(id.Role != o.ID.Role || id.Index != o.ID.Index) {
			return true
		}
	}
	return false
}

// sharedAssignment is the assignment of a step as its tasks receive it. It is immutable, so all task streams share it.
type sharedAssignment struct {
	// source is the assignment in the state. An entry replaces an assignment and never modifies it.
	source *weirv1.Assignment
	// message is a copy of source with each member's node filled in, except for members that are no longer tasks of the
	// step.
	message *weirv1.Assignment
	members map[string]*weirv1.Member // by task id
}

func newSharedAssignment(step *weirv1.Step) *sharedAssignment {
	s := &sharedAssignment{source: step.Assignment, message: proto.CloneOf(step.Assignment), members: make(map[string]*weirv1.Member, len(step.Tasks))}
	for _, member := range slices.Concat(s.message.Workers, s.message.Servers) {
		s.members[member.TaskId] = member
	}
	for _, task := range step.Tasks {
		if member := s.members[task.Id]; member != nil {
			member.Node = task.Node
		}
	}
	return s
}

// shareAssignments updates o.assignments. It keeps those that have not changed.
func (o *owner) shareAssignments() {
	old := o.assignments
	o.assignments = nil
	for _, step := range o.run.GetSteps() {
		if step.Assignment == nil || !proc.IsActive(step) {
			continue
		}
		shared := old[step.Name]
		if shared == nil || shared.source != step.Assignment {
			shared = newSharedAssignment(step)
		}
		if o.assignments == nil {
			o.assignments = make(map[string]*sharedAssignment)
		}
		o.assignments[step.Name] = shared
	}
}

// AssignmentOf returns the shared assignment of a task's step, or nil if the task is not a member of it.
func (m *Machine) AssignmentOf(o proc.Ref) *weirv1.Assignment {
	if shared := m.currentIndex().runs[o.Run.Id].assignments[o.Step.Name]; shared != nil && shared.members[o.Task.Id] != nil {
		return shared.message
	}
	return nil
}
