package humanize

import (
	"fmt"
	"slices"
	"strings"
)

// Closest returns the known name that looks like name, or "". Among equally close names it prefers the longest common
// prefix, because typos are rare at the start of a word: "gpu" means "gpus" and not "cpu".
func Closest(name string, known []string) string {
	name = strings.ToLower(name)
	prefix := func(candidate string) (n int) {
		candidate = strings.ToLower(candidate)
		for n < min(len(name), len(candidate)) && name[n] == candidate[n] {
			n++
		}
		return n
	}
	return FirstClosest(name, slices.SortedStableFunc(slices.Values(known), func(a, b string) int { return prefix(b) - prefix(a) }))
}

// FirstClosest is Closest, but prefers the first of equally close names. It is for messages that can enter the
// replicated state, which must not change between releases.
func FirstClosest(name string, known []string) string {
	best, distance := "", min(max(len(name)/3, 1)+1, len(name))
	for _, candidate := range known {
		if d := EditDistance(strings.ToLower(name), strings.ToLower(candidate)); d < distance {
			best, distance = candidate, d
		}
	}
	return best
}

// Suggest returns ` (did you mean "workers"?)` for a name that looks like a known name. Otherwise it lists the known
// names.
func Suggest(name string, known []string) string {
	const maxListed = 12
	switch best := Closest(name, known); {
	case best != "":
		return fmt.Sprintf(" (did you mean %q?)", best)
	case len(known) == 0:
		return ""
	case len(known) > maxListed:
		return fmt.Sprintf(" (available: %s, …)", strings.Join(known[:maxListed], ", "))
	}
	return fmt.Sprintf(" (available: %s)", strings.Join(known, ", "))
}

// EditDistance returns the number of insertions, deletions, substitutions and adjacent swaps that turn a into b.
// This is the optimal string alignment distance, computed with three rows of the table. Inputs over 64 bytes count as
// dissimilar, which bounds the quadratic cost.
func EditDistance(a, b string) int {
	const limit = 64
	if len(a) > limit || len(b) > limit {
		return limit
	}
	var prevPrev []int
	previous := make([]int, len(b)+1)
	for j := range previous {
		previous[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row := make([]int, len(b)+1)
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(previous[j]+1, row[j-1]+1, previous[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], prevPrev[j-2]+1)
			}
		}
		prevPrev, previous = previous, row
	}
	return previous[len(b)]
}
