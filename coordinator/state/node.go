package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/edition"
)

func (m *Machine) node(name string) *weirv1.Node {
	i, found := slices.BinarySearchFunc(m.state.Nodes, name, func(node *weirv1.Node, name string) int { return cmp.Compare(node.Name, name) })
	if !found {
		return nil
	}
	return m.state.Nodes[i]
}

// joinNode adds or reconnects a node. The agent supplies the node's record, but the drain status and the labels that
// users have set carry over from the previous record.
func (c change) joinNode(node *weirv1.Node) error {
	if node.GetName() == "" {
		return fmt.Errorf("%w: the node has no name", ErrInvalid)
	}
	node.Connected, node.ConnectedAt = true, c.timestamp()
	if c.Has(RuleNodesReturn) {
		node.AwaySince = nil
		if node.Stopped { // An agent that is shutting down may reconnect to a new leader.
			node.Connected, node.AwaySince = false, c.timestamp()
		}
	}
	node.Used, node.Tasks = nil, 0 // Nodes computes these.
	node.DrainedAt, node.DrainedUntil, node.GivenLabels = nil, nil, nil
	node.DrainReason, node.DrainedBy = "", ""
	if c.Has(RuleNodeHealth) {
		node.Quarantined = false // Nodes computes this.
		c.setFault(node, node.Fault, c.node(node.Name).GetFault())
	}
	if existing := c.node(node.Name); existing != nil {
		node.DrainedAt, node.DrainedUntil, node.GivenLabels = existing.DrainedAt, existing.DrainedUntil, existing.GivenLabels
		node.DrainReason, node.DrainedBy = existing.DrainReason, existing.DrainedBy
	}
	i, found := slices.BinarySearchFunc(c.state.Nodes, node, func(a, b *weirv1.Node) int { return cmp.Compare(a.Name, b.Name) })
	if found {
		c.state.Nodes[i] = node
	} else {
		c.state.Nodes = slices.Insert(c.state.Nodes, i, node)
	}
	return nil
}

// markNodeLost marks a node as disconnected. Before RuleNodesReturn it also marks all of the node's processes as lost;
// any that survive are fenced off.
func (c change) markNodeLost(lost *weirv1.NodeLost) error {
	node := c.node(lost.GetName())
	if node == nil {
		return fmt.Errorf("%w: node %q", ErrNotFound, lost.GetName())
	}
	if c.Has(RuleNodesReturn) {
		return c.disconnectNode(node, lost)
	}
	if !node.Connected {
		return nil
	}
	node.Connected = false
	var ids []string
	runs, deployments := c.currentIndex().ownersOn(node.Name)
	for _, o := range append(runs, deployments...) {
		for _, task := range o.usageByNode[node.Name].tasks {
			ids = append(ids, task.Id)
		}
	}
	for _, id := range ids {
		o, err := c.findTask(id)
		if err != nil {
			continue // The loss of an earlier task has removed this one.
		}
		exit := &weirv1.Exit{Message: "was lost with its node: " + lost.Reason}
		if err := c.observeEnd(o, &weirv1.TaskStatus{TaskId: id, State: weirv1.TaskState_TASK_STATE_LOST, Exit: exit}); err != nil {
			return err
		}
	}
	return nil
}

// Nodes returns copies of all known nodes, with their resource usage.
func (m *Machine) Nodes() []*weirv1.Node {
	x, isQuarantined := m.currentIndex(), m.quarantineChecker()
	nodes := make([]*weirv1.Node, len(m.state.Nodes))
	for i, node := range m.state.Nodes {
		nodes[i] = proto.CloneOf(node)
		nodes[i].Used, nodes[i].Quarantined = &weirv1.Resources{}, isQuarantined(node)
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

// AllNodes is like SchedulableNodes, but includes drained, quarantined and disconnected nodes.
func (m *Machine) AllNodes() []schedule.Node { return m.schedulerNodes(true) }

func (m *Machine) schedulerNodes(all bool) []schedule.Node {
	nodes := make([]schedule.Node, 0, len(m.state.Nodes))
	isQuarantined := m.quarantineChecker()
	for _, node := range m.state.Nodes {
		if all || !isEvacuating(node) && !isQuarantined(node) {
			nodes = append(nodes, m.schedulerNode(node))
		}
	}
	return nodes
}

// schedulerNode converts a node to the scheduler's representation.
func (m *Machine) schedulerNode(node *weirv1.Node) schedule.Node {
	return schedule.Node{
		Name: node.Name, Capacity: schedule.FromProto(node.Capacity), Free: m.freeResources(node), Numerics: node.Numerics, Edition: edition.Edition(node.Edition),
		Record: &weirv1.Node{ // Label maps and faults are immutable, so they can be shared.
			Name: node.Name, CpuClass: node.CpuClass, Labels: node.Labels, GivenLabels: node.GivenLabels, Engine: node.Engine, Largest: node.Largest,
			Fault: node.Fault,
		},
	}
}

// freeResources returns the unallocated resources of a node.
func (m *Machine) freeResources(node *weirv1.Node) schedule.Resources {
	free := schedule.FromProto(node.Capacity)
	if l := m.currentIndex().nodes[node.Name]; l != nil {
		return free.Minus(l.used)
	}
	return free
}

// Edition returns the newest edition that all connected, undrained nodes support (F4).
func (m *Machine) Edition() edition.Edition {
	e := edition.Newest
	for _, node := range m.state.Nodes {
		if !isEvacuating(node) {
			e = min(e, max(edition.Edition(node.Edition), edition.First))
		}
	}
	return e
}

// CheckFeature returns an error that names what must be upgraded before a feature can be used, which needs a rule of the
// coordinators and an edition of the nodes (F4).
func (m *Machine) CheckFeature(feature string, rule Rule, e edition.Edition) error {
	var outdated []string
	for _, node := range m.state.Nodes {
		if !isEvacuating(node) && !edition.Edition(node.Edition).Has(e) {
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

// LegacyPorts returns the ports on a node at which replicas of the first release serve, or served until their agent
// stopped, by task id. Clients of that release call these ports directly. A stopped replica's port is returned only
// until its replacement is placed.
func (m *Machine) LegacyPorts(node string) map[string]uint32 {
	ports := make(map[string]uint32)
	for _, deployment := range m.state.Deployments {
		for _, task := range deployment.Tasks {
			if task.Node != node || task.Frames {
				continue
			}
			text := task.Address[strings.LastIndexByte(task.Address, ':')+1:] // empty until the task has joined
			if port, err := strconv.ParseUint(text, 10, 16); err == nil {
				ports[task.Id] = uint32(port)
			}
		}
	}
	return ports
}
