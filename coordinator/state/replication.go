package state

import (
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault/planted"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"google.golang.org/protobuf/proto"
)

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
	if !c.Has(RuleCopies) {
		return false
	}
	joined := 0
	for _, task := range step.Tasks {
		if id, err := ParseTaskID(task.Id); err == nil && id.Attempt == step.Attempt && isLive(task) && task.CpuClass != "" {
			if !task.Copies {
				return false
			}
			joined++
		}
	}
	old := step.Assignment
	return joined > 0 && (old == nil || step.Preemptions > 0 && len(old.Servers) == 0 || len(old.Copies) > 0 || slices.ContainsFunc(old.Servers, func(m *weirv1.Member) bool {
		return !slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return t.Id == m.TaskId && isLive(t) })
	}))
}

// holdsSlot reports whether a task occupies a slot of its step and is neither being replaced nor preempted.
func holdsSlot(step *weirv1.Step, task *weirv1.Task, id TaskID) bool {
	return isCurrentSlot(step, id) && !task.Leaving && !task.Preempted
}

// isNeeded reports whether a task without a slot must keep running because the assignment still lists it: its copies
// are being transferred, or its replacement has not joined.
func isNeeded(step *weirv1.Step, task *weirv1.Task, id TaskID) bool {
	return len(step.Assignment.GetCopies()) > 0 && id.Attempt == step.Attempt && !task.Preempted && isMember(step.Assignment, task.Id)
}

// isHandingOver reports whether a process that is being moved off a drained or crowded node keeps working until its
// replacement has taken over.
func (c change) isHandingOver(o taskRef) bool {
	return c.node(o.task.Node).GetConnected() && o.step != nil && isNeeded(o.step, o.task, o.id) && !isLate(o.task)
}

// removeReplaced removes a task that has handed its slot over to a replacement.
func removeReplaced(o taskRef) {
	if o.step != nil && o.task.Leaving {
		o.step.Tasks = slices.DeleteFunc(o.step.Tasks, func(t *weirv1.Task) bool { return t == o.task })
	}
}

// roster lists the processes of a training job that can be assigned work now.
type roster struct {
	workers, servers []*weirv1.Task
	// complete is set if every slot except the spares has a joined, responsive process. Processes without a slot can
	// then leave.
	complete bool
	// serverPending is set if a server is placed but has not joined yet.
	serverPending bool
}

// rosterOf returns the joined, responsive processes of a training job.
func rosterOf(step *weirv1.Step) roster {
	current, elastic := roster{complete: isComplete(step)}, isElastic(step)
	for _, task := range step.Tasks {
		id, err := ParseTaskID(task.Id)
		if err != nil || !isLive(task) || !holdsSlot(step, task, id) && !isNeeded(step, task, id) {
			continue
		}
		switch {
		case elastic && task.Role == weirv1.Role_ROLE_WORKER && (task.CpuClass == "" || isLate(task)): // The working ones are counted below.
		case task.CpuClass == "":
			current.complete = false
			current.serverPending = current.serverPending || task.Role == weirv1.Role_ROLE_PS
		case isLate(task):
			current.complete = false
		case task.Role == weirv1.Role_ROLE_PS:
			current.servers = append(current.servers, task)
		default:
			current.workers = append(current.workers, task)
		}
	}
	placed := slices.DeleteFunc(slices.Clone(current.workers), func(t *weirv1.Task) bool { return isDeparting(step, t) })
	if current.complete = current.complete && len(placed) >= int(groupOf(step, weirv1.Role_ROLE_WORKER).GetCount()); current.complete {
		current.workers = placed
	}
	return current
}

// isDeparting reports whether a live process no longer holds a slot.
func isDeparting(step *weirv1.Step, task *weirv1.Task) bool {
	id, err := ParseTaskID(task.Id)
	return err != nil || !holdsSlot(step, task, id)
}

// planAssignment computes the next assignment of a job with replicated partitions. now holds the copies as modified by
// the current entry, or nil if it modified none.
func (c change) planAssignment(run *weirv1.Run, step *weirv1.Step, current []training.Copies) error {
	config, err := topologyOf(step)
	if err != nil {
		return err
	}
	procs, old := rosterOf(step), step.Assignment
	started := isAssigned(step)
	if len(procs.workers) == 0 || len(procs.servers) == 0 || !started && !procs.complete && (!step.StartsShort || len(procs.servers) < minServers(step)) {
		return nil // The job cannot progress until replacements join.
	}
	before := make([]training.Copies, config.Partitions)
	if started && len(old.Copies) == len(before) {
		before = training.GangOf(old).Partitions
	}
	if current == nil {
		current = before
	}
	servers := serversOf(step, procs)
	staying := slices.DeleteFunc(slices.Clone(servers), func(s training.Server) bool { return s.Leaving })
	desiredCopies := training.DesiredCopies(int(config.Copies), staying)
	if !planted.Is(planted.OnlyListed) {
		current = training.Inherit(current, servers)
	}
	rollback := hasLostPartition(current, servers)
	if rollback && !procs.complete && !c.canRestoreAll(step, procs) {
		return nil
	}
	next := &weirv1.Assignment{
		Training: run.Id + "/" + step.Name,
		Fence:    &weirv1.Fence{Incarnation: c.state.Incarnation, Index: c.index},
		Lineage:  old.GetLineage(), Restore: old.GetRestore(),
		Replicas: config.Replicas, Partitions: config.Partitions,
		CopiesWanted: uint32(desiredCopies),
	}
	if !procs.complete {
		next.CopiesWanted = max(next.CopiesWanted, old.GetCopiesWanted())
		if next.ShortSince = old.GetShortSince(); next.ShortSince == nil {
			next.ShortSince = c.timestamp()
		}
	}
	if rollback {
		next.Lineage++
		next.Restore = proto.CloneOf(step.Checkpoint)
	}
	copies := training.Arrange(current, servers, desiredCopies)
	if rollback && c.Has(RuleEvenBackups) {
		training.BalanceBackups(copies, servers)
	}
	spansNodes := slices.ContainsFunc(servers, func(s training.Server) bool { return s.Node != servers[0].Node })
	if rollback && c.Has(RuleInterleaved) && spansNodes && config.Parallel.Shards <= 1 { // A shard's partitions stay together.
		training.Interleave(copies)
	}
	if !rollback && !procs.complete && c.now.Sub(next.ShortSince.AsTime()) < successorGracePeriod {
		leaveToSuccessors(copies, current)
	}
	if planted.Restless() && !rollback && procs.complete && len(staying) == len(servers) {
		swapSome(copies, current, c.index)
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
		if copies[i].Promoted = before[i].Promoted; rollback || copies[i].Primary() != before[i].Primary() {
			copies[i].Promoted = copies[i].Fence
		}
	}
	next.Workers = c.assignReplicas(config, old.GetWorkers(), procs)
	writeServers(next, procs.servers, copies, func(task string) bool {
		return slices.ContainsFunc(staying, func(s training.Server) bool { return s.Task == task })
	})
	for _, task := range slices.Concat(procs.workers, procs.servers) {
		next.Preemptions += task.Preemptions
	}
	if old != nil {
		same := proto.CloneOf(next)
		// Keep the current assignment if only its fence would change.
		if same.Fence = old.Fence; proto.Equal(same, old) {
			return nil
		}
	}
	step.Assignment = next
	c.releaseDisconnected(step)
	unfinished := slices.ContainsFunc(servers, func(s training.Server) bool { return s.Leaving && isMember(next, s.Task) })
	if message := config.describeChange(c.phrase, old, next, rollback); message != "" && (rollback || !unfinished) {
		c.emit(run, &weirv1.Event{
			Kind: weirv1.EventKind_EVENT_KIND_ASSIGNED, Step: step.Name, Fence: proto.CloneOf(next.Fence),
			Version: next.Restore.GetVersion(), Message: message,
		})
	}
	return nil
}

// swapSome promotes a backup in about half of the partitions, to exercise failover in the simulator.
func swapSome(next, current []training.Copies, entry uint64) {
	for i := range next {
		if listed := slices.Clone(next[i].Listed); len(listed) > 1 && slices.Contains(current[i].Listed, listed[1]) && (entry*2654435761>>7+uint64(i))%2 == 0 {
			listed[0], listed[1] = listed[1], listed[0]
			next[i].Listed = listed
		}
	}
}

// isAssigned reports whether the step has an assignment for its current attempt.
func isAssigned(step *weirv1.Step) bool {
	if len(step.Assignment.GetServers()) == 0 {
		return false
	}
	id, err := ParseTaskID(step.Assignment.Servers[0].TaskId)
	return err == nil && id.Attempt == step.Attempt
}

func serversOf(step *weirv1.Step, procs roster) []training.Server {
	servers := make([]training.Server, len(procs.servers))
	for i, task := range procs.servers {
		servers[i] = training.Server{Task: task.Id, Node: task.Node, Leaving: procs.complete && isDeparting(step, task), Full: task.Full}
	}
	return servers
}

// hasLostPartition reports whether some partition has no copy on any of servers.
func hasLostPartition(current []training.Copies, servers []training.Server) bool {
	return slices.ContainsFunc(current, func(copies training.Copies) bool {
		return !slices.ContainsFunc(copies.Listed, func(task string) bool {
			return slices.ContainsFunc(servers, func(s training.Server) bool { return s.Task == task })
		})
	})
}

// canRestoreAll reports whether the remaining servers should restore the checkpoint without waiting for replacements.
// They wait if none of them is in the current assignment and another server is about to join, or if the checkpoint
// would fill half of their memory.
func (c change) canRestoreAll(step *weirv1.Step, procs roster) bool {
	known := func(task *weirv1.Task) bool { return isMember(step.Assignment, task.Id) }
	if procs.serverPending && !slices.ContainsFunc(procs.servers, known) {
		return false
	}
	share := step.Checkpoint.GetRawBytes() / uint64(len(procs.servers))
	memory := procs.servers[0].Resources.GetMemoryBytes()
	return memory == 0 || share < memory/2 || len(procs.servers) >= int(groupOf(step, weirv1.Role_ROLE_PS).GetCount())
}

// leaveToSuccessors cancels the new copies in next that would go to servers that already hold partitions, which leaves
// them for the replacement servers.
func leaveToSuccessors(next, current []training.Copies) {
	busy := make(map[string]bool)
	for _, copies := range current {
		for _, task := range copies.Listed {
			busy[task] = true
		}
	}
	for i := range next {
		if joining := next[i].Joining; joining != current[i].Joining && busy[joining] {
			next[i].Joining = ""
		}
	}
}

// writeServers adds servers and copies to an assignment. A departing server is listed only while it holds copies.
func writeServers(next *weirv1.Assignment, servers []*weirv1.Task, copies []training.Copies, isStaying func(task string) bool) {
	for _, task := range servers {
		if isStaying(task.Id) || slices.ContainsFunc(copies, func(c training.Copies) bool { return c.Has(task.Id) }) {
			next.Servers = append(next.Servers, memberOf(task))
		}
	}
	writeCopies(next, copies)
}

// writeCopies sets the copies of an assignment whose servers are already listed, and the partitions of which each
// server is the primary.
func writeCopies(next *weirv1.Assignment, copies []training.Copies) {
	serverIndex := make(map[string]uint32)
	for i, server := range next.Servers {
		serverIndex[server.TaskId], server.Indices = uint32(i), nil
	}
	next.Copies = nil
	for p, c := range copies {
		listed := &weirv1.Copies{Fence: fenceOf(c.Fence), Inherited: fenceOf(c.Inherited), Promoted: fenceOf(c.Promoted)}
		for _, task := range c.Listed {
			listed.Listed = append(listed.Listed, serverIndex[task])
		}
		if c.Joining != "" {
			listed.Joining = proto.Uint32(serverIndex[c.Joining])
		}
		next.Copies = append(next.Copies, listed)
		primary := next.Servers[listed.Listed[0]]
		primary.Indices = append(primary.Indices, uint32(p))
	}
}

// fenceOf converts a fence to its message, or to nil if it is zero.
func fenceOf(f wire.Fence) *weirv1.Fence {
	if f == (wire.Fence{}) {
		return nil
	}
	return &weirv1.Fence{Incarnation: f.Incarnation, Index: f.Index}
}

func memberOf(task *weirv1.Task) *weirv1.Member {
	return &weirv1.Member{TaskId: task.Id, Address: task.Address, Certificate: task.Certificate}
}

// assignReplicas distributes replicas over the workers. While a worker is missing, the others keep their replicas,
// because an assignment interrupts only what it changes (B7), and the least loaded ones take the orphaned replicas. A
// new worker gets an equal share even if others are still missing.
func (c change) assignReplicas(config topology, previous []*weirv1.Member, procs roster) []*weirv1.Member {
	numUnits, before := config.numUnits(), make(map[string][]uint32, len(previous))
	for _, member := range previous {
		before[member.TaskId] = member.Indices
	}
	workers, nodes := make([]*weirv1.Member, len(procs.workers)), make([]string, len(procs.workers))
	owned, numKnown := make([][]uint32, len(procs.workers)), 0
	for i, task := range procs.workers {
		workers[i], nodes[i] = memberOf(task), task.Node
		if units, known := before[task.Id]; known {
			owned[i] = slices.DeleteFunc(slices.Clone(units), func(unit uint32) bool { return unit >= numUnits })
			numKnown++
		}
	}
	isGrowing := numKnown < len(workers) && !slices.ContainsFunc(procs.workers, func(t *weirv1.Task) bool { return t.Leaving })
	// The units of a model-parallel job are not the leaves of one tree.
	aligns := c.Has(RuleSubtrees) && config.Parallel.Shards <= 1 && len(workers) <= int(numUnits)
	switch divides := procs.complete || isGrowing || numKnown == 0; {
	case divides && aligns:
		owned = training.DivideReplicas(int(numUnits), nodes)
	case divides:
		divideRanges(numUnits, workers)
		return workers
	case aligns:
		training.AdoptReplicas(int(numUnits), nodes, owned)
	default:
		adoptSingly(numUnits, owned)
	}
	relieveStragglers(procs.workers, owned)
	for i, worker := range workers {
		worker.Indices = owned[i]
	}
	return workers
}

// adoptSingly gives each unit that no worker owns to the worker that has the fewest.
func adoptSingly(numUnits uint32, owned [][]uint32) {
	taken := make([]bool, numUnits)
	for _, unit := range slices.Concat(owned...) {
		taken[unit] = true
	}
	for unit := range numUnits {
		if taken[unit] {
			continue
		}
		least := 0
		for i := range owned {
			if len(owned[i]) < len(owned[least]) {
				least = i
			}
		}
		owned[least] = append(owned[least], unit)
	}
	for _, units := range owned {
		slices.Sort(units)
	}
}
