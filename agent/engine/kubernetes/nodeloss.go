package kubernetes

import (
	"slices"
	"time"
)

// Only its kubelet updates a pod, so the pods of a lost node stay Running, even after Kubernetes has evicted them. This
// file decides when their tasks count as lost (EN6).

// unreachableTaint is the taint by which Kubernetes evicts the pods of a node that has stopped reporting.
var unreachableTaint = taint{Key: "node.kubernetes.io/unreachable", Effect: "NoExecute"}

// deletionTimeout is how long a deleted pod may outlast its termination period.
const deletionTimeout = time.Minute

// silenceTimeout is how long the probes of a pod may fail after one has succeeded.
const silenceTimeout = 30 * time.Second

// probeHistory summarizes the probes of a pod since its node became unreachable. The zero value is a pod without any.
type probeHistory struct {
	hasResponded bool
	failingSince time.Time // zero unless the latest probe has failed
}

// after returns the history with one more probe.
func (h probeHistory) after(responded bool, now time.Time) probeHistory {
	if responded {
		return probeHistory{hasResponded: true}
	}
	if h.failingSince.IsZero() {
		h.failingSince = now
	}
	return h
}

// confirmsLoss reports whether the probes agree with Kubernetes. One failure is enough unless the pod has responded before,
// because Kubernetes has already waited for the node.
func (h probeHistory) confirmsLoss(now time.Time) bool {
	return !h.failingSince.IsZero() && (!h.hasResponded || now.Sub(h.failingSince) >= silenceTimeout)
}

// isReady reports whether the node's Ready condition has a status: "True", "False" or "Unknown".
func (m machine) isReady(status string) bool {
	return slices.ContainsFunc(m.Status.Conditions, func(c condition) bool { return c.Type == "Ready" && c.Status == status })
}

// unreachableNodes returns the names of the nodes that have stopped reporting. If all have, the control plane is the
// likely cause, and no replacement could start, so it returns none.
func unreachableNodes(machines map[string]machine) map[string]bool {
	names := make(map[string]bool)
	for _, m := range machines {
		if m.isReady("Unknown") {
			names[m.Metadata.Name] = true
		}
	}
	if len(names) == len(machines) {
		return nil
	}
	return names
}

// waitsForNodes reports whether the template says how long pods stay on an unreachable node. A toleration of all taints
// does not count, because its purpose is placement.
func (t template) waitsForNodes() bool {
	return slices.ContainsFunc(list(t.spec, "tolerations"), func(toleration any) bool {
		return field(toleration, "key") == unreachableTaint.Key && unreachableTaint.toleratedBy(toleration)
	})
}

// isStranded reports whether the pod's task must be given up although its kubelet has not reported an exit.
func (p pod) isStranded(t template, unreachable map[string]bool, probes probeHistory, now time.Time) bool {
	deadline := p.Metadata.DeletedAt
	switch {
	case p.hasEnded():
		return false
	case unreachable[p.Spec.NodeName]:
		return deadline != nil || (!t.waitsForNodes() && probes.confirmsLoss(now))
	default: // The agent may lack the permission to read nodes.
		return deadline != nil && now.Sub(*deadline) > deletionTimeout
	}
}
