package state

import (
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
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

// disconnectedAt returns when a node disconnected. It falls back to the connection time for a node that disconnected
// before that was recorded.
func disconnectedAt(node *weirv1.Node) time.Time {
	if node.AwaySince != nil {
		return node.AwaySince.AsTime()
	}
	return node.ConnectedAt.AsTime()
}

// releaseDisconnected marks the undesired tasks of a step on disconnected nodes as ended, because no agent will report
// their exit soon. If the node reconnects, its agent stops them.
func (c change) releaseDisconnected(step *weirv1.Step) {
	for _, task := range step.Tasks {
		id, err := ParseTaskID(task.Id)
		if err == nil && isLive(task) && !(taskRef{id: id, task: task, step: step}).isCurrent() && !c.node(task.Node).GetConnected() {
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
		if !node.Connected && x.nodes[node.Name] == nil && now.Sub(disconnectedAt(node)) >= nodeExpiry {
			names = append(names, node.Name)
		}
	}
	return names
}

// Evacuations returns the gangs that would replace processes on disconnected or drained nodes, followed by those that
// would spread crowded servers (see spread.go). The slots that a step needs together form one gang, and each serving
// replica is a gang of its own.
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

// evacuatingOwners returns the owners of live tasks on disconnected or drained nodes: deployments by name, then runs by
// number.
func (m *Machine) evacuatingOwners() []*owner {
	owners := make(map[*owner]bool)
	x := m.currentIndex()
	for _, node := range m.state.Nodes { // A node stays listed while it has tasks.
		if isEvacuating(node) && x.nodes[node.Name] != nil {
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
		node := m.node(task.Node)
		id, err := ParseTaskID(task.Id)
		if node == nil || !isEvacuating(node) || !isLive(task) || err != nil {
			return nil
		}
		if node.Connected {
			deadline, unbounded := drainDeadline(node, task)
			if unbounded {
				return nil
			}
			if deadline.After(now) {
				recheckAt(deadline)
				return nil
			}
		} else if deadline := disconnectedAt(node).Add(engineGracePeriod); m.Has(RuleEngines) && node.Engine != "" && deadline.After(now) {
			recheckAt(deadline)
			return nil
		} else if started := !node.Stopped || task.State == weirv1.TaskState_TASK_STATE_RUNNING; started && task.Role == weirv1.Role_ROLE_COMMAND {
			if deadline := disconnectedAt(node).Add(commandGracePeriod); deadline.After(now) {
				recheckAt(deadline)
				return nil
			}
		} else if hasSession(task.Id) {
			adoptable := task.Role == weirv1.Role_ROLE_SERVE && disconnectedAt(node).Add(servingGracePeriod).After(now)
			if !node.Stopped || adoptable {
				recheckAt(now.Add(recheckInterval))
				return nil
			}
		}
		id.Incarnation++
		return []schedule.Task{{TaskID: id.String(), Role: task.Role, Resources: schedule.FromProto(task.Resources)}}
	}
	if o.deployment != nil {
		locations := liveLocations(o.deployment.Tasks)
		for _, task := range o.deployment.Tasks {
			if slots := replacement(task); len(slots) > 0 {
				if m.Has(RulePools) { // The replacement may have a different size.
					slots[0].Resources = schedule.FromProto(processResources(o.deployment))
				}
				gangs = append(gangs, m.replicaGang(o.deployment, locations, slots[0], task.Index))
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
			if id, err := ParseTaskID(task.Id); err == nil && isActive(step) && holdsSlot(step, task, id) {
				successor := replacement(task)
				slots, departing[task] = append(slots, successor...), len(successor) > 0
			}
		}
		gangs = append(gangs, gangsFor(o.run, step, o.run.Id+"/"+step.Name+movesSuffix, m.moveDemands(step, slots, departing))...)
	}
	return gangs
}

// moveDemands classifies the replacements for a step's evacuated processes by urgency. Processes on a drained node keep
// working until they are replaced.
func (m *Machine) moveDemands(step *weirv1.Step, slots []schedule.Task, departing map[*weirv1.Task]bool) []demand {
	if len(slots) == 0 || step.Yield != nil {
		return nil
	}
	isWorking := func(task *weirv1.Task) bool { return !departing[task] || m.isReachable(task) }
	if !isTraining(step) || !toleratesEmptySlots(step) {
		if isTraining(step) && !hasMinSize(step, isWorking) {
			return []demand{{schedule.Stalled, slots}}
		}
		return []demand{{schedule.Repair, slots}}
	}
	if needed, _ := splitSlots(slots, minToProgress(step, isWorking)); len(needed) > 0 {
		return []demand{{schedule.Stalled, needed}}
	}
	return singleDemands(step, slots, func(task *weirv1.Task) bool { return !departing[task] })
}

// evictPredecessor evicts the process that successor replaces, whose node is disconnected, drained or crowded. The
// process is either lost immediately, or stays until it has handed over its work.
func (c change) evictPredecessor(successor string) error {
	id, err := ParseTaskID(successor)
	if err != nil {
		return err
	}
	id.Incarnation--
	o, err := c.findTask(id.String())
	if err != nil {
		return err
	}
	if c.isHandingOver(o) {
		o.task.Leaving = true
		return nil
	}
	exit := evictionExit(c.node(o.task.Node))
	return c.observeEnd(o, &weirv1.TaskStatus{TaskId: o.task.Id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: exit})
}

// evictionExit returns the exit status for a process that is evicted from a disconnected or drained node.
func evictionExit(node *weirv1.Node) *weirv1.Exit {
	message := "was given up: its node was silent"
	switch {
	case node.GetConnected():
		message = "goes on elsewhere: its node is drained"
	case node.GetStopped():
		message = "was given up: the agent of its node was stopped"
	}
	return &weirv1.Exit{Message: message, WithNode: true}
}

// isBlameless reports whether a task's exit was caused by its node, so that it counts against no limit.
func (c change) isBlameless(o taskRef) bool {
	return c.neverStarted(o) || c.Has(RuleNodesReturn) && o.task.Exit.GetWithNode() && o.id.Incarnation <= o.step.GetSkippedIncarnations()+o.task.Preemptions+requeuesOf(o)+maxNodeLosses
}
