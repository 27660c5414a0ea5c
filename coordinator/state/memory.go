package state

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/run/wording"
)

// The size of a user's model is unknown until its code has run, so a default memory reservation grows on demand (RS5).

const (
	// memoryUnit is the granularity of a grown reservation.
	memoryUnit = 128 << 20
	// maxDoubledMemory limits the growth after OOM kills, so that a leak does not take over the node.
	maxDoubledMemory = 8 << 30
)

// growMemory reports whether a lost task is placed again, at no cost, because its default memory was too small. If so,
// it raises the reservation of the task's role and rewrites event.
func (c change) growMemory(o taskRef, event *weirv1.Event) bool {
	group, exit, had := groupOf(o.step, o.id.Role), o.task.Exit, o.task.Resources.GetMemoryBytes()
	if !c.Has(RuleMemory) || o.task.Requeues >= maxRequeues || group.GetResources() == nil {
		return false
	}
	switch needed := min(exit.GetNeededMemoryBytes(), 1<<60); {
	case needed > had:
		needed = (needed + memoryUnit - 1) / memoryUnit * memoryUnit
		event.Kind, event.TaskId, event.Pid, event.Exit = weirv1.EventKind_EVENT_KIND_STEP, "", 0, nil // Nothing has failed.
		if c.raiseMemory(o.step, group, needed) {
			event.Message = c.phrase(wording.MemoryRaised, o.step.Name, group.Resources.MemoryBytes>>20, RoleName(o.id.Role))
			break
		}
		group.MemoryGrows = false // The estimate may be too high, so the task runs with what it has.
		event.Message = c.phrase(wording.MemoryShort, o.step.Name, needed>>20, RoleName(o.id.Role))
	case exit.GetOutOfMemory() && had > 0 && had < maxDoubledMemory && c.raiseMemory(o.step, group, min(2*had, maxDoubledMemory)):
		event.Message = c.processPhrase(o) + c.phrase(wording.MemoryDoubled, had>>20, group.Resources.MemoryBytes>>20)
	default:
		return false
	}
	o.task.Requeues++
	return true
}

// raiseMemory makes a group reserve at least this much memory per task. It returns false if the group's memory is
// fixed, or if the step would no longer fit the cluster.
func (c change) raiseMemory(step *weirv1.Step, group *weirv1.TaskGroup, bytes uint64) bool {
	if bytes <= group.Resources.MemoryBytes { // Another task has asked first.
		return true
	}
	var available, slots uint64
	for _, node := range c.state.Nodes {
		if !schedule.RunsSteps(node) || !schedule.Matches(node, schedule.WhereOf(step)) {
			continue
		}
		available += node.Capacity.GetMemoryBytes()
		if node.Largest == nil || node.Largest.MemoryBytes >= bytes {
			slots += node.Capacity.GetMemoryBytes() / bytes
		}
	}
	if !group.MemoryGrows || slots < uint64(group.Count) {
		return false
	}
	total := uint64(group.Count) * bytes
	for _, other := range step.Groups {
		if other != group {
			total += uint64(other.Count) * other.Resources.GetMemoryBytes()
		}
	}
	if total <= available {
		group.Resources.MemoryBytes = bytes
	}
	return total <= available
}
