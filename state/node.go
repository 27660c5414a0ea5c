package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/schedule"
	"google.golang.org/protobuf/proto"
)

// Node returns the node with the given name, or nil. Outside an entry it is read-only.
func (m *Machine) Node(name string) *weirv1.Node {
	i, found := slices.BinarySearchFunc(m.state.Nodes, name, func(node *weirv1.Node, name string) int { return cmp.Compare(node.Name, name) })
	if !found {
		return nil
	}
	return m.state.Nodes[i]
}

// joinNode adds or reconnects a node. The agent supplies the node's record, but the drain status and the labels that
// users have set carry over from the previous record. A drain caused by a stopping agent does not carry over.
func (c change) joinNode(node *weirv1.Node) error {
	if node.GetName() == "" {
		return fmt.Errorf("%w: the node has no name", rules.ErrInvalid)
	}
	node.Connected, node.ConnectedAt = true, c.timestamp()
	if c.Has(rules.NodesReturn) {
		node.AwaySince = nil
		if node.Stopped { // An agent that is shutting down may reconnect to a new leader.
			node.Connected, node.AwaySince = false, c.timestamp()
		}
	}
	if node.StoppingSince != nil && c.Has(rules.Spot) {
		node.StoppingSince = c.timestamp()
	}
	node.Used, node.Tasks = nil, 0 // Machine.Nodes computes these.
	node.DrainedAt, node.DrainedUntil, node.GivenLabels = nil, nil, nil
	node.DrainReason, node.DrainedBy = "", ""
	if c.Has(rules.NodeHealth) {
		node.Quarantined = false // Machine.Nodes computes this.
		c.setFault(node, node.Fault, c.Node(node.Name).GetFault())
	}
	if c.Has(rules.FailedGPUs) {
		keepWithheldGPUs(node, c.Node(node.Name))
	}
	if existing := c.Node(node.Name); existing != nil {
		node.DrainedAt = existing.DrainedAt
		node.DrainedUntil = existing.DrainedUntil
		node.GivenLabels = existing.GivenLabels
		node.DrainReason = existing.DrainReason
		node.DrainedBy = existing.DrainedBy
	}
	c.closeUnisolated(node)
	i, found := slices.BinarySearchFunc(c.state.Nodes, node, func(a, b *weirv1.Node) int { return cmp.Compare(a.Name, b.Name) })
	isUpgrade := found && c.state.Nodes[i].Edition < node.Edition
	if found {
		c.state.Nodes[i] = node
	} else {
		c.state.Nodes = slices.Insert(c.state.Nodes, i, node)
	}
	c.handOverIfStopping(node)
	if needsIsolation(node) || isUpgrade {
		c.beginIsolation()
	}
	return nil
}

// markNodeLost marks a node as disconnected. Before rules.NodesReturn it also marks all of the node's processes as lost;
// any that survive are fenced off.
func (c change) markNodeLost(lost *weirv1.NodeLost) error {
	node := c.Node(lost.GetName())
	if node == nil {
		return fmt.Errorf("%w: node %q", rules.ErrNotFound, lost.GetName())
	}
	if c.Has(rules.NodesReturn) {
		return c.disconnectNode(node, lost)
	}
	if !node.Connected {
		return nil
	}
	node.Connected = false
	return c.loseTasksOn(node.Name, &weirv1.Exit{Message: "was lost with its node: " + lost.Reason})
}

// loseTasksOn ends all tasks on a node with copies of exit.
func (c change) loseTasksOn(node string, exit *weirv1.Exit) error {
	var ids []string
	runs, deployments := c.currentIndex().ownersOn(node)
	for _, o := range append(runs, deployments...) {
		for _, task := range o.usageByNode[node].tasks {
			ids = append(ids, task.Id)
		}
	}
	for _, id := range ids {
		o, err := c.FindTask(id)
		if err != nil {
			continue // The loss of an earlier task has removed this one.
		}
		if err := c.observeEnd(o, &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: proto.CloneOf(exit)}); err != nil {
			return err
		}
	}
	return nil
}

// Nodes returns copies of all known nodes, with their resource usage. A node whose agent is stopping appears drained.
func (m *Machine) Nodes() []*weirv1.Node {
	x, isQuarantined := m.currentIndex(), m.quarantineChecker()
	nodes := make([]*weirv1.Node, len(m.state.Nodes))
	for i, node := range m.state.Nodes {
		nodes[i] = proto.CloneOf(node)
		nodes[i].Used, nodes[i].Quarantined = &weirv1.Resources{}, isQuarantined(node)
		if node.Connected && node.StoppingSince != nil && node.DrainedAt == nil {
			nodes[i].DrainedAt, nodes[i].DrainReason = nodes[i].StoppingSince, "its agent is stopping"
		}
		if l := x.nodes[node.Name]; l != nil {
			nodes[i].Tasks = uint32(l.tasks)
			nodes[i].Used = l.used.Proto()
		}
	}
	return nodes
}

// Connected returns the sorted names of the connected nodes.
func (m *Machine) Connected() (names []string) {
	for _, node := range m.state.Nodes {
		if node.Connected {
			names = append(names, node.Name)
		}
	}
	return names
}

// SchedulableNodes returns the nodes that accept new processes, in the scheduler's representation. The result shares no
// mutable memory with the state.
func (m *Machine) SchedulableNodes() []schedule.Node { return m.schedulerNodes(false) }

// AllNodes is like SchedulableNodes, but includes drained, quarantined and disconnected nodes. Their capacity includes
// withheld GPUs, so a run that needs those is accepted and waits for the repair.
func (m *Machine) AllNodes() []schedule.Node {
	nodes := m.schedulerNodes(true)
	for i, node := range m.state.Nodes {
		nodes[i].Capacity = schedule.FromProto(node.Capacity)
	}
	return nodes
}

func (m *Machine) schedulerNodes(all bool) []schedule.Node {
	nodes := make([]schedule.Node, 0, len(m.state.Nodes))
	isQuarantined := m.quarantineChecker()
	for _, node := range m.state.Nodes {
		if all || (!proc.IsEvacuating(node) && !isQuarantined(node)) {
			nodes = append(nodes, m.schedulerNode(node))
		}
	}
	return nodes
}

// schedulerNode converts a node to the scheduler's representation.
func (m *Machine) schedulerNode(node *weirv1.Node) schedule.Node {
	return schedule.Node{
		Name: node.Name, Capacity: usableCapacity(node), Free: m.freeResources(node),
		Numerics: node.Numerics, Edition: edition.Edition(node.Edition),
		Record: &weirv1.Node{ // Label maps and faults are immutable, so they can be shared.
			Name: node.Name, CpuClass: node.CpuClass, Labels: node.Labels, GivenLabels: node.GivenLabels, Engine: node.Engine, Largest: node.Largest,
			Fault: node.Fault,
		},
	}
}

// freeResources returns the unallocated resources of a node.
func (m *Machine) freeResources(node *weirv1.Node) schedule.Resources {
	free := usableCapacity(node)
	if l := m.currentIndex().nodes[node.Name]; l != nil {
		return free.Minus(l.used)
	}
	return free
}

// Edition returns the newest edition that all connected, undrained nodes support (F4).
func (m *Machine) Edition() edition.Edition {
	e := edition.Newest
	for _, node := range m.state.Nodes {
		if !proc.IsEvacuating(node) {
			e = min(e, max(edition.Edition(node.Edition), edition.First))
		}
	}
	return e
}

// CheckFeature returns an error that names what must be upgraded before a feature can be used. The feature requires the
// given rule on the coordinators and edition e on the nodes (F4).
func (m *Machine) CheckFeature(feature string, rule rules.Rule, e edition.Edition) error {
	var outdated []string
	for _, node := range m.state.Nodes {
		if !proc.IsEvacuating(node) && !edition.Edition(node.Edition).Has(e) {
			outdated = append(outdated, node.Name)
		}
	}
	switch {
	case len(outdated) == 1:
		return fmt.Errorf("%s: node %s runs an earlier release that does not support it; upgrade or drain that node", feature, outdated[0])
	case len(outdated) > 1:
		return fmt.Errorf("%s: node %s and %d more run an earlier release that does not support it; upgrade or drain them (see 'weir node ls')",
			feature, outdated[0], len(outdated)-1)
	case !m.Has(rule):
		return fmt.Errorf("%s: some coordinators run an earlier release that does not support it; upgrade them all", feature)
	}
	return nil
}

// A node is drained before maintenance. It gets no new tasks. Its tasks move to other nodes immediately, except running
// commands, which may finish first.

// changeNode drains, undrains, labels or removes a node, withholds or releases a GPU, or records its health or that its agent is stopping.
func (c change) changeNode(request *weirv1.NodeChange) error {
	node := c.Node(request.GetNode())
	onlyMember := request.GetExpelled() || (request.GetRemoved() && node == nil)
	if c.Has(rules.Access) && onlyMember && c.editAccess().RemoveMember(access.RoleNode, request.GetNode()) {
		return nil
	}
	if node == nil {
		return fmt.Errorf("%w: node %q", rules.ErrNotFound, request.GetNode())
	}
	switch {
	case request.Health != nil && c.Has(rules.NodeHealth):
		c.setFault(node, request.Health.Fault, node.Fault)
	case request.WithholdGpu != nil && c.Has(rules.FailedGPUs):
		return withholdGPU(node, request.WithholdGpu)
	case request.ReleaseGpu != "" && c.Has(rules.FailedGPUs):
		return releaseGPU(node, request.ReleaseGpu)
	case request.Stopping && c.Has(rules.Spot):
		node.StoppingSince = cmp.Or(node.StoppingSince, c.timestamp())
		c.handOverIfStopping(node)
	case len(request.Labels) > 0 && c.Has(rules.Placing):
		c.labelNode(node, request.Labels)
	case request.Removed && (node.Connected || c.currentIndex().nodes[node.Name] != nil):
		return fmt.Errorf("%w: node %s is connected or has tasks; drain it and stop its agent first", rules.ErrInvalid, node.Name)
	case request.Expelled:
		return fmt.Errorf("%w: node %s joined with the cluster secret, so it would rejoin; stop its agent first", rules.ErrInvalid, node.Name)
	case request.Removed:
		c.editAccess().RemoveMember(access.RoleNode, node.Name)
		c.state.Nodes = slices.DeleteFunc(c.state.Nodes, func(other *weirv1.Node) bool { return other == node })
		c.beginIsolation() // The node may have had the last outdated gateway.
	case !request.Drained:
		node.DrainedAt = nil
		node.DrainedUntil = nil
		node.DrainReason = ""
		node.DrainedBy = ""
	default:
		if node.DrainedAt == nil {
			node.DrainedAt = c.timestamp()
		}
		node.DrainedUntil = request.Until
		if c.Has(rules.DrainReasons) && (request.Reason != "" || node.DrainReason == "") {
			node.DrainReason, node.DrainedBy = request.Reason, request.User
		}
	}
	return nil
}

// labelNode updates the labels that users have set on a node. It replaces the map, because readers may hold the old
// one.
func (c change) labelNode(node *weirv1.Node, labels map[string]string) {
	newLabels := maps.Clone(node.GivenLabels)
	if newLabels == nil {
		newLabels = make(map[string]string)
	}
	for name, value := range labels {
		newLabels[name] = value
		if value == "" && node.Labels[name] == "" {
			delete(newLabels, name)
		}
	}
	node.GivenLabels = newLabels
	if c.Has(rules.Chains) {
		c.beginIsolation() // The node may refuse user code now.
	}
}

// A quarantined node gets no new tasks. Unlike a drained node it keeps its existing tasks, because they may not need
// the broken component, unless that is the blob store. Its agent probes it, and reports both the fault and the repair.

// setFault records a node's fault, or its repair if fault is nil. previous is the earlier fault, whose start time is
// kept.
func (c change) setFault(node *weirv1.Node, fault, previous *weirv1.NodeFault) {
	node.Fault = fault
	if fault == nil {
		return
	}
	fault.Since = previous.GetSince()
	if fault.Since == nil {
		fault.Since = c.timestamp()
	}
}

// HasFault reports whether the state already records this fault for a node. A nil fault matches a healthy node.
func (m *Machine) HasFault(node string, fault *weirv1.NodeFault) bool {
	current := m.Node(node).GetFault()
	return current.GetProbe() == fault.GetProbe() && current.GetReason() == fault.GetReason() && current.GetPartial() == fault.GetPartial()
}

// quarantineChecker returns a function that reports whether a node is quarantined. It is valid until the nodes change.
//
// A partial fault quarantines a node only while another node is healthy. If Python is broken on all nodes, for example,
// work that does not need it continues, and the rest fails with the reason.
func (m *Machine) quarantineChecker() func(*weirv1.Node) bool {
	anyHealthy := sync.OnceValue(func() bool {
		return slices.ContainsFunc(m.state.Nodes, func(node *weirv1.Node) bool {
			return node.Fault == nil && !proc.IsEvacuating(node) && schedule.RunsSteps(node)
		})
	})
	return func(node *weirv1.Node) bool {
		return node.GetFault() != nil && m.Has(rules.NodeHealth) && (!node.Fault.Partial || anyHealthy())
	}
}

// RequiresHealth reports whether the agent of a node must refuse tasks while a probe fails. It returns false if the node
// is in use despite its fault, or if the refusal would count against the task.
func (m *Machine) RequiresHealth(name string) bool {
	node := m.Node(name)
	return m.Has(rules.NodeHealth) && (node.GetFault() == nil || m.quarantineChecker()(node))
}

// quarantinedNodes returns the nodes that would be schedulable if they were not quarantined.
func (m *Machine) quarantinedNodes() (nodes []schedule.Node) {
	isQuarantined := m.quarantineChecker()
	for _, node := range m.state.Nodes {
		if !proc.IsEvacuating(node) && isQuarantined(node) {
			nodes = append(nodes, m.schedulerNode(node))
		}
	}
	return nodes
}

// Census holds counts of a cluster's runs, steps and nodes.
type Census struct {
	// Runs and Steps count the unfinished runs and their steps by state.
	Runs  map[weirv1.RunState]int
	Steps map[weirv1.StepState]int
	// Connected and Lost count nodes.
	Connected, Lost int
	// Unhealthy lists the connected nodes with a fault. Only Name, Fault and Quarantined are set.
	Unhealthy []*weirv1.Node
	// WithheldGPUs has the withheld GPUs of connected nodes, by node. The lists are read-only.
	WithheldGPUs map[string][]*weirv1.WithheldGpu
}

// Census returns the counts for the current state.
func (m *Machine) Census() Census {
	census := Census{Runs: make(map[weirv1.RunState]int), Steps: make(map[weirv1.StepState]int), WithheldGPUs: make(map[string][]*weirv1.WithheldGpu)}
	for _, o := range m.currentIndex().unfinished {
		if !o.visibleTo(m) {
			continue
		}
		census.Runs[o.run.State]++
		for _, step := range o.run.Steps {
			census.Steps[step.State]++
		}
	}
	isQuarantined := m.quarantineChecker()
	for _, node := range m.state.Nodes {
		if node.Connected && node.Fault != nil { // Faults are immutable, so they can be shared.
			census.Unhealthy = append(census.Unhealthy, &weirv1.Node{Name: node.Name, Fault: node.Fault, Quarantined: isQuarantined(node)})
		}
		if node.Connected && len(node.WithheldGpus) > 0 {
			census.WithheldGPUs[node.Name] = node.WithheldGpus
		}
		if node.Connected {
			census.Connected++
		} else {
			census.Lost++
		}
	}
	return census
}
