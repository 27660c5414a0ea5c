package state

import (
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/deploy"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/taskid"
)

// A node is disconnected when its lease has expired or its agent was stopped. It gets no new tasks. Its processes may
// still be running, so they keep their slots until replacements are placed. If the node reconnects first, they
// continue.

const (
	// commandGracePeriod is how long a command on a disconnected node keeps its slot. Two instances of a command may be
	// unsafe to run concurrently, and unlike other tasks a command has no session that proves it is alive.
	commandGracePeriod = 2 * time.Minute
	// servingGracePeriod is how long a live serving process keeps its slot after its agent was stopped. The next agent,
	// for example after an upgrade, usually adopts it.
	servingGracePeriod = time.Minute
	// engineGracePeriod is how long the tasks of an engine keep their slots while its agent is disconnected. They keep
	// running, or stay in the engine's queue, and the next agent adopts them.
	engineGracePeriod = 10 * time.Minute
	// recheckInterval is how often tasks with a live session are rechecked while their node is disconnected.
	recheckInterval = time.Second
	// nodeExpiry is how long a disconnected node without tasks stays listed.
	nodeExpiry = 24 * time.Hour
	// maxNodeLosses is how many processes a slot may lose to node failures before the losses count against the step.
	// The command itself may be crashing the nodes.
	maxNodeLosses = 10
	// movesSuffix is appended to a step's key to name the gangs that replace its live processes.
	movesSuffix = "/moves"
)

// disconnectNode marks a node as disconnected. Its tasks that are no longer desired are treated as exited.
func (c change) disconnectNode(node *weirv1.Node, lost *weirv1.NodeLost) error {
	if node.Connected {
		node.AwaySince = c.timestamp()
	}
	node.Connected, node.Stopped = false, node.Stopped || lost.Stopped
	for _, o := range c.evacuatingOwners() {
		if o.run != nil {
			for _, step := range c.run(o.run.Id).Steps {
				c.releaseDisconnected(step)
			}
			c.markDirty(o.run)
		}
	}
	c.expireNodes()
	return nil
}

// releaseDisconnected marks the undesired tasks of a step on disconnected nodes as ended, because no agent will report
// their exit soon. If the node reconnects, its agent stops them.
func (c change) releaseDisconnected(step *weirv1.Step) {
	for _, task := range step.Tasks {
		id, err := taskid.Parse(task.Id)
		if err == nil && proc.IsLive(task) && !(proc.Ref{ID: id, Task: task, Step: step}).IsCurrent() && !c.Node(task.Node).GetConnected() {
			task.State = weirv1.TaskState_TASK_STATE_ENDED
			task.EndedAt = c.timestamp()
		}
	}
}

// expireNodes removes the nodes that ExpiredNodes returns.
func (c change) expireNodes() {
	old := c.ExpiredNodes(c.now)
	c.state.Nodes = slices.DeleteFunc(c.state.Nodes, func(node *weirv1.Node) bool { return slices.Contains(old, node.Name) })
}

// ExpiredNodes returns the nodes that the next NodeLost entry will remove: those without tasks that have been
// disconnected for nodeExpiry.
func (m *Machine) ExpiredNodes(now time.Time) (names []string) {
	x := m.currentIndex()
	for _, node := range m.state.Nodes {
		if !node.Connected && x.nodes[node.Name] == nil && now.Sub(proc.DisconnectedAt(node)) >= nodeExpiry {
			names = append(names, node.Name)
		}
	}
	return names
}

// Evacuations returns the gangs that would replace processes on disconnected or drained nodes, followed by those that
// would spread crowded servers. The slots that a step needs together form one gang, and each serving
// replica is a separate gang.
//
// hasSession reports whether a task is connected to the leader. Such a task is alive and keeps its slot, unless its
// agent was stopped. nextCheck is when to call again, or zero if time alone changes nothing.
func (m *Machine) Evacuations(now time.Time, hasSession func(taskID string) bool) (gangs []schedule.Gang, nextCheck time.Time) {
	recheckAt := func(at time.Time) {
		if nextCheck.IsZero() || at.Before(nextCheck) {
			nextCheck = at
		}
	}
	for _, o := range m.evacuatingOwners() {
		gangs = append(gangs, m.evacuationsOf(o, now, hasSession, recheckAt)...)
	}
	for _, o := range m.crowdedRuns() {
		gangs = append(gangs, m.spreadGangs(o, now, recheckAt)...)
	}
	return gangs, nextCheck
}

// lacksStore reports whether Weir's own processes must leave a node because its blob store hangs or is missing. They would wait
// for it indefinitely. Like those of a drained node, they stay until another node has capacity.
func (m *Machine) lacksStore(node *weirv1.Node) bool {
	return node.GetFault().GetProbe() == proc.StoreProbe && m.Has(rules.StoreEvacuations)
}

// evacuatingOwners returns the owners of live tasks on nodes that are disconnected or drained, or lack the store: deployments by
// name, then runs by number.
func (m *Machine) evacuatingOwners() []*owner {
	owners := make(map[*owner]bool)
	x := m.currentIndex()
	for _, node := range m.state.Nodes { // A node stays listed while it has tasks.
		if (proc.IsEvacuating(node) || m.lacksStore(node)) && x.nodes[node.Name] != nil {
			maps.Copy(owners, x.nodes[node.Name].owners)
		}
	}
	runs, deployments := sortOwners(maps.Keys(owners))
	return append(deployments, runs...)
}

// evacuationsOf is Evacuations for one run or deployment. It calls recheckAt with each time at which the result may
// change.
func (m *Machine) evacuationsOf(o *owner, now time.Time, hasSession func(taskID string) bool, recheckAt func(at time.Time)) (gangs []schedule.Gang) {
	replacement := func(task *weirv1.Task) []schedule.Task {
		node := m.Node(task.Node)
		id, err := taskid.Parse(task.Id)
		// A command that has started may have side effects, so only a drain or the loss of its node ends it.
		isDisplaced := proc.IsEvacuating(node) || (m.lacksStore(node) && task.Role != weirv1.Role_ROLE_COMMAND)
		if node == nil || !isDisplaced || !proc.IsLive(task) || err != nil {
			return nil
		}
		if node.Connected {
			deadline, unbounded := proc.DrainDeadline(node, task)
			if unbounded {
				return nil
			}
			if deadline.After(now) {
				recheckAt(deadline)
				return nil
			}
		} else if deadline := proc.DisconnectedAt(node).Add(engineGracePeriod); m.Has(rules.Engines) && node.Engine != "" && deadline.After(now) {
			recheckAt(deadline)
			return nil
		} else if started := !node.Stopped || task.State == weirv1.TaskState_TASK_STATE_RUNNING; started && task.Role == weirv1.Role_ROLE_COMMAND {
			if deadline := proc.DisconnectedAt(node).Add(commandGracePeriod); deadline.After(now) {
				recheckAt(deadline)
				return nil
			}
		} else if hasSession(task.Id) {
			adoptable := task.Role == weirv1.Role_ROLE_SERVE && proc.DisconnectedAt(node).Add(servingGracePeriod).After(now)
			if !node.Stopped || adoptable {
				recheckAt(now.Add(recheckInterval))
				return nil
			}
		}
		id.Incarnation++
		return []schedule.Task{{TaskID: id.String(), Role: task.Role, Resources: schedule.FromProto(task.Resources)}}
	}
	if o.deployment != nil {
		locations := gangplan.LiveLocations(o.deployment.Tasks)
		for _, task := range o.deployment.Tasks {
			if task.Leaving {
				continue // waitingReplicas requests its successor.
			}
			if slots := replacement(task); len(slots) > 0 {
				g := deploy.GenerationOf(o.deployment, task.Id)
				if m.Has(rules.Pools) { // The replacement may have a different size.
					slots[0].Resources = schedule.FromProto(g.Resources)
				}
				gangs = append(gangs, m.replicaGang(o.deployment, g, locations, slots[0], task.Index))
			}
		}
		return gangs
	}
	if !o.unfinished {
		return nil
	}
	for _, step := range o.run.Steps {
		if step.Gang != nil {
			continue // A command gang restarts as a whole; see Stranded.
		}
		var slots []schedule.Task
		departing := make(map[*weirv1.Task]bool)
		for _, task := range step.Tasks {
			if id, err := taskid.Parse(task.Id); err == nil && proc.IsActive(step) && proc.HoldsSlot(step, task, id) {
				successor := replacement(task)
				slots = append(slots, successor...)
				departing[task] = len(successor) > 0
			}
		}
		gangs = append(gangs, gangplan.GangsFor(o.run, step, o.run.Id+"/"+step.Name+movesSuffix, m.moveDemands(step, slots, departing))...)
	}
	return gangs
}

// moveDemands classifies the replacements for a step's evacuated processes by urgency. Processes on a drained node keep
// working until they are replaced.
func (m *Machine) moveDemands(step *weirv1.Step, slots []schedule.Task, departing map[*weirv1.Task]bool) []gangplan.Demand {
	if len(slots) == 0 || step.Yield != nil {
		return nil
	}
	isWorking := func(task *weirv1.Task) bool { return !departing[task] || m.isReachable(task) }
	if !proc.IsTraining(step) || !gangplan.ToleratesEmptySlots(step) {
		if proc.IsTraining(step) && !gangplan.HasMinSize(step, isWorking) {
			return []gangplan.Demand{{Kind: schedule.Stalled, Slots: slots}}
		}
		return []gangplan.Demand{{Kind: schedule.Repair, Slots: slots}}
	}
	if needed, _ := gangplan.SplitSlots(slots, gangplan.MinToProgress(step, isWorking)); len(needed) > 0 {
		return []gangplan.Demand{{Kind: schedule.Stalled, Slots: needed}}
	}
	return gangplan.SingleDemands(step, slots, func(task *weirv1.Task) bool { return !departing[task] })
}

// evictPredecessor evicts the process that successor replaces, whose node is disconnected, drained, crowded or without
// the store. The process is either lost immediately, or stays until it has handed over its work.
func (c change) evictPredecessor(successor string) error {
	id, err := taskid.Parse(successor)
	if err != nil {
		return err
	}
	id.Incarnation--
	o, err := c.FindTask(id.String())
	if err != nil {
		return err
	}
	node := c.Node(o.Task.Node)
	exit := proc.EvictionExit(node)
	if c.lacksStore(node) && node.Connected { // A handover could wait for the store too.
		exit.Message = "was evicted: its node cannot use the blob store"
	} else if c.isHandingOver(o) {
		o.Task.Leaving = true
		return nil
	}
	return c.observeEnd(o, &weirv1.TaskStatus{TaskId: o.Task.Id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: exit})
}

// isBlameless reports whether a task's exit was caused by its node, so that it counts against no limit.
func (c change) isBlameless(o proc.Ref) bool {
	if c.neverStarted(o) {
		return true
	}
	lostWithNode := c.Has(rules.NodesReturn) && o.Task.Exit.GetWithNode()
	return lostWithNode && o.ID.Incarnation <= o.Step.GetSkippedIncarnations()+o.Task.Preemptions+proc.RequeuesOf(o)+maxNodeLosses
}

// While a node is drained or disconnected, the servers of a training job crowd onto the other nodes, and copies of a
// partition can end up on the same node. When capacity is idle elsewhere, some servers move there as they would from a
// drained node: each keeps running until its replacement has its partitions.

const (
	// settleTime is how long a node must have been connected before servers are spread to it.
	settleTime = 10 * time.Second
	// spreadSuffix is appended to a step's key to name the gangs that replace its crowded servers.
	spreadSuffix = "/spread"
)

// crowdedRuns returns the runs with crowded servers, by number.
func (m *Machine) crowdedRuns() []*owner {
	runs, _ := sortOwners(maps.Keys(m.currentIndex().crowded))
	return runs
}

// spreadGangs returns a gang for each server of a run that should move. The gangs are spares, so they use only idle
// capacity and get no reservation. It calls recheckAt with each time at which the result may change.
func (m *Machine) spreadGangs(o *owner, now time.Time, recheckAt func(at time.Time)) (gangs []schedule.Gang) {
	requested := make(map[string]bool) // A server may crowd both its zone and its node.
	for _, c := range o.crowdings {
		step := proc.FindStep(o.run, c.Step)
		if slices.ContainsFunc(step.Tasks, func(t *weirv1.Task) bool { return proc.IsLive(t) && proc.IsEvacuating(m.Node(t.Node)) }) {
			continue // Evacuations come first.
		}
		if slices.ContainsFunc(c.FullNodes, func(node string) bool { return m.Node(node).GetEngine() != "" }) {
			continue // An engine node represents many machines.
		}
		excluded, open := slices.Clone(c.FullNodes), false
		for _, node := range m.state.Nodes {
			if proc.IsEvacuating(node) || slices.Contains(c.FullNodes, node.Name) || !schedule.Matches(node, c.OpenZones) {
				continue
			}
			switch settledAt := node.ConnectedAt.AsTime().Add(settleTime); {
			case node.Engine != "": // Its capacity may only be a position in the engine's queue.
				excluded = append(excluded, node.Name)
			case settledAt.After(now):
				excluded = append(excluded, node.Name)
				recheckAt(settledAt)
			default:
				open = true
			}
		}
		if !open {
			continue
		}
		var demands []gangplan.Demand
		for i, slot := range c.Surplus {
			if !requested[slot.TaskID] {
				requested[slot.TaskID] = true
				demands = append(demands, gangplan.Demand{Kind: schedule.Spare, Slots: c.Surplus[i : i+1]})
			}
		}
		for _, gang := range gangplan.GangsFor(o.run, step, o.run.Id+"/"+step.Name+spreadSuffix, demands) {
			gang.Where = append(slices.Concat(gang.Where, c.OpenZones), schedule.NotOn(excluded))
			gangs = append(gangs, gang)
		}
	}
	return gangs
}
