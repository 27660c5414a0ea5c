package series

import (
	"cmp"
	"maps"
	"slices"
)

// The last values of a step are in the replicated state, so they are bounded.
const maxLastValues, maxLastNameBytes = 200, 250

// LimitLast removes the metrics that exceed the limits on a step's last values. The shortest names stay, because long
// ones usually describe single layers or classes.
func LimitLast(values map[string]float64) {
	names := slices.SortedFunc(maps.Keys(values), func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	for i, name := range names {
		if i >= maxLastValues || len(name) > maxLastNameBytes {
			delete(values, name)
		}
	}
}
