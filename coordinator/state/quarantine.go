package state

import (
	"slices"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
)

// A quarantined node gets no new tasks. Unlike a drained node it keeps its existing tasks, because they may not need
// the broken component. Its agent probes it, and reports both the fault and the repair.

// setFault records a node's fault, or its repair if fault is nil. previous is the earlier fault, whose start time is
// kept.
func (c change) setFault(node *weirv1.Node, fault, previous *weirv1.NodeFault) {
	if node.Fault = fault; fault == nil {
		return
	}
	if fault.Since = previous.GetSince(); fault.Since == nil {
		fault.Since = c.timestamp()
	}
}

// HasFault reports whether the state already records this fault for a node. A nil fault matches a healthy node.
func (m *Machine) HasFault(node string, fault *weirv1.NodeFault) bool {
	current := m.node(node).GetFault()
	return current.GetProbe() == fault.GetProbe() && current.GetReason() == fault.GetReason() && current.GetPartial() == fault.GetPartial()
}

// quarantineChecker returns a function that reports whether a node is quarantined. It is valid until the nodes change.
//
// A partial fault quarantines a node only while another node is healthy. If Python is broken on all nodes, for example,
// work that does not need it continues, and the rest fails with the reason.
func (m *Machine) quarantineChecker() func(*weirv1.Node) bool {
	anyHealthy := sync.OnceValue(func() bool {
		return slices.ContainsFunc(m.state.Nodes, func(node *weirv1.Node) bool {
			return node.Fault == nil && !isEvacuating(node) && schedule.RunsSteps(node)
		})
	})
	return func(node *weirv1.Node) bool {
		return node.GetFault() != nil && m.Has(RuleNodeHealth) && (!node.Fault.Partial || anyHealthy())
	}
}

// requiresHealth reports whether the agent of a node must refuse tasks while a probe fails. It must not if the node is
// in use despite its fault, or if the refusal would count against the task.
func (m *Machine) requiresHealth(name string) bool {
	node := m.node(name)
	return m.Has(RuleNodeHealth) && (node.GetFault() == nil || m.quarantineChecker()(node))
}

// quarantinedNodes returns the nodes that would be schedulable if they were not quarantined.
func (m *Machine) quarantinedNodes() (nodes []schedule.Node) {
	isQuarantined := m.quarantineChecker()
	for _, node := range m.state.Nodes {
		if !isEvacuating(node) && isQuarantined(node) {
			nodes = append(nodes, m.schedulerNode(node))
		}
	}
	return nodes
}
