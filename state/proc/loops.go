package proc

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
)

// OpenSlots returns the slots of a step whose child runs may start now, within its concurrency limit.
func OpenSlots(step *weirv1.Step) []int {
	if step.Children == nil || !IsActive(step) {
		return nil
	}
	if loops.IsLarge(step.Children) {
		return loops.Open(step.Children)
	}
	var open []int
	running := 0
	for i, child := range step.Children.List {
		switch child.State {
		case weirv1.RunState_RUN_STATE_PENDING:
			if !workflow.AwaitsValues(step.Children, child) {
				open = append(open, i)
			}
		case weirv1.RunState_RUN_STATE_RUNNING:
			running++
		}
	}
	if limit := int(step.Children.AtMost); limit > 0 {
		open = open[:min(len(open), max(limit-running, 0))]
	}
	return open
}

// NeedsLoopChange reports whether the leader must load or store rows of a large loop.
func NeedsLoopChange(step *weirv1.Step) bool {
	return IsActive(step) && loops.NeedsChange(step.Children)
}

// MayStartChild reports whether the concurrency limit of a step allows another child run.
func MayStartChild(step *weirv1.Step) bool {
	if loops.IsLarge(step.Children) {
		return IsActive(step) && loops.HasCapacity(step.Children)
	}
	return len(OpenSlots(step)) > 0
}

// IsNotable reports whether the end of a child run is an event of its parent. A large loop reports only its first
// failures, which would otherwise displace all other events.
func IsNotable(children *weirv1.Children, row *weirv1.Child) bool {
	if !loops.IsLarge(children) {
		return len(children.List) > 1
	}
	return row.State == weirv1.RunState_RUN_STATE_FAILED && loops.Count(children).Failed <= loops.KeptFailures
}

// IsSearching reports whether a step runs an adaptive search that the leader must advance.
func IsSearching(step *weirv1.Step) bool { return IsActive(step) && workflow.Searching(step.Children) }
