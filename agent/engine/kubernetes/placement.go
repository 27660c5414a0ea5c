package kubernetes

import (
	"fmt"
	"slices"
	"strconv"
)

// This file mirrors the filters of kube-scheduler that depend only on a pod spec and a node. Rules that depend on
// other pods (pod affinity, topology spread) or on volumes are left to the scheduler.

// accepts reports whether the node is ready, not cordoned, and eligible for pods with this spec.
func (m machine) accepts(spec object) bool {
	if name := scalarString(spec["nodeName"]); !m.isReady("True") || m.Spec.Unschedulable || (name != "" && name != m.Metadata.Name) {
		return false
	}
	for name, want := range section(spec, "nodeSelector") {
		if value, ok := m.Metadata.Labels[name]; !ok || value != scalarString(want) {
			return false
		}
	}
	for _, t := range m.Spec.Taints {
		if t.Effect != "PreferNoSchedule" && !slices.ContainsFunc(list(spec, "tolerations"), t.toleratedBy) {
			return false
		}
	}
	affinity := section(section(spec, "affinity"), "nodeAffinity")
	required, ok := affinity["requiredDuringSchedulingIgnoredDuringExecution"].(object)
	return !ok || slices.ContainsFunc(list(required, "nodeSelectorTerms"), m.matchesTerm)
}

// toleratedBy reports whether a toleration matches the taint. An empty key or effect matches all; an empty value
// matches only an empty value.
func (t taint) toleratedBy(item any) bool {
	toleration, _ := item.(object)
	key := scalarString(toleration["key"])
	effect := scalarString(toleration["effect"])
	value := scalarString(toleration["value"])
	if (key != "" && key != t.Key) || (effect != "" && effect != t.Effect) {
		return false
	}
	switch operator := scalarString(toleration["operator"]); operator {
	case "Exists":
		return true
	case "", "Equal":
		return value == t.Value
	default:
		return compareInts(t.Value, operator, value)
	}
}

// matchesTerm reports whether the node meets all requirements of a node selector term. An empty term matches no node.
func (m machine) matchesTerm(item any) bool {
	term, _ := item.(object)
	expressions := list(term, "matchExpressions")
	fields := list(term, "matchFields")
	return len(expressions)+len(fields) > 0 &&
		meetsAll(m.Metadata.Labels, expressions) && meetsAll(map[string]string{"metadata.name": m.Metadata.Name}, fields)
}

func meetsAll(labels map[string]string, requirements []any) bool {
	return !slices.ContainsFunc(requirements, func(item any) bool {
		requirement, _ := item.(object)
		return !meetsRequirement(labels, requirement)
	})
}

func meetsRequirement(labels map[string]string, requirement object) bool {
	value, exists := labels[scalarString(requirement["key"])]
	values := list(requirement, "values")
	listed := exists && slices.ContainsFunc(values, func(v any) bool { return scalarString(v) == value })
	switch operator := scalarString(requirement["operator"]); operator {
	case "In":
		return listed
	case "NotIn":
		return !listed
	case "Exists":
		return exists
	case "DoesNotExist":
		return !exists
	default:
		return len(values) == 1 && compareInts(value, operator, scalarString(values[0]))
	}
}

// compareInts evaluates the operators Gt and Lt on integers. Any other operator or operand yields false.
func compareInts(left, operator, right string) bool {
	a, errA := strconv.ParseInt(left, 10, 64)
	b, errB := strconv.ParseInt(right, 10, 64)
	return errA == nil && errB == nil && ((operator == "Gt" && a > b) || (operator == "Lt" && a < b))
}

// scalarString returns a YAML scalar as a string, and "" for an absent one.
func scalarString(value any) string {
	if value == nil {
		return ""
	}
	return fmt.Sprint(value)
}
