package workflow

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// priorityNames are in the order of the values of weirv1.Priority.
var priorityNames = []string{"low", "normal", "high"}

// ParsePriority parses low, normal or high.
func ParsePriority(name string) (weirv1.Priority, error) {
	i := slices.Index(priorityNames, name)
	if i < 0 {
		return 0, fmt.Errorf("unknown priority %q; use low, normal or high", name)
	}
	return weirv1.Priority_PRIORITY_LOW + weirv1.Priority(i), nil
}

// PriorityName is the inverse of ParsePriority. It returns "normal" for an unspecified or unknown priority.
func PriorityName(p weirv1.Priority) string {
	if p < weirv1.Priority_PRIORITY_LOW || p > weirv1.Priority_PRIORITY_HIGH {
		p = weirv1.Priority_PRIORITY_NORMAL
	}
	return priorityNames[p-weirv1.Priority_PRIORITY_LOW]
}
