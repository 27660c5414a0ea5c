package state

import (
	"fmt"
	"maps"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A node is drained before maintenance. It gets no new tasks. Its tasks move to other nodes immediately, except running
// commands, which may finish first.

// changeNode drains, undrains, labels or removes a node, or records its health.
func (c change) changeNode(request *weirv1.NodeChange) error {
	node := c.node(request.GetNode())
	if c.Has(RuleAccess) && (request.Expelled || request.Removed && node == nil) && c.removeMember(RoleNode, request.GetNode()) {
		return nil
	}
	if node == nil {
		return fmt.Errorf("%w: node %q", ErrNotFound, request.GetNode())
	}
	switch {
	case request.Health != nil && c.Has(RuleNodeHealth):
		c.setFault(node, request.Health.Fault, node.Fault)
	case len(request.Labels) > 0 && c.Has(RulePlacing):
		c.labelNode(node, request.Labels)
	case request.Removed && (node.Connected || c.currentIndex().nodes[node.Name] != nil):
		return fmt.Errorf("%w: node %s is connected or has tasks; drain it and stop its agent first", ErrInvalid, node.Name)
	case request.Expelled:
		return fmt.Errorf("%w: node %s joined with the cluster secret, so it would rejoin; stop its agent first", ErrInvalid, node.Name)
	case request.Removed:
		c.removeMember(RoleNode, node.Name)
		c.state.Nodes = slices.DeleteFunc(c.state.Nodes, func(other *weirv1.Node) bool { return other == node })
	case !request.Drained:
		node.DrainedAt, node.DrainedUntil, node.DrainReason, node.DrainedBy = nil, nil, "", ""
	default:
		if node.DrainedAt == nil {
			node.DrainedAt = c.timestamp()
		}
		node.DrainedUntil = request.Until
		if c.Has(RuleDrainReasons) && (request.Reason != "" || node.DrainReason == "") {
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
		if newLabels[name] = value; value == "" && node.Labels[name] == "" {
			delete(newLabels, name)
		}
	}
	node.GivenLabels = newLabels
}

// isEvacuating reports whether a node is disconnected or drained, so its tasks should move.
func isEvacuating(node *weirv1.Node) bool { return !node.GetConnected() || node.DrainedAt != nil }

// drainDeadline returns until when a task may stay on a connected, drained node, or zero if it may move now. unbounded
// is set for a running command if the drain has no deadline.
func drainDeadline(node *weirv1.Node, task *weirv1.Task) (deadline time.Time, unbounded bool) {
	if task.Role != weirv1.Role_ROLE_COMMAND || task.State != weirv1.TaskState_TASK_STATE_RUNNING {
		return time.Time{}, false
	}
	if node.DrainedUntil == nil {
		return time.Time{}, true
	}
	return node.DrainedUntil.AsTime(), false
}
