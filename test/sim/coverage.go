package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/transport/wire"
)

// role is a server's role for a partition when a frame arrives.
type role int

const (
	noCopy   role = iota // has no copy
	awaiting             // waits for a snapshot
	following
	leading
	unreplicated // leads, but its latest version is not yet replicated
	numRoles
)

var roleNames = [numRoles]string{"no copy", "awaits one", "follows", "leads", "leads, unheld"}

// Coverage counts frames by type and by the receiving server's role.
type Coverage map[wire.Type][numRoles]int

func (w *world) recordCoverage(s *simServer, h *wire.Header) {
	p, r := int(h.Partition), noCopy
	switch part := s.partitions[p]; {
	case part == nil:
	case part.State() == nil:
		r = awaiting
	case !part.Leads():
		r = following
	case !w.model.async && part.State().Version() > w.checker.published[p]:
		r = unreplicated
	default:
		r = leading
	}
	if w.covered == nil {
		w.covered = make(Coverage)
	}
	counts := w.covered[h.Type]
	counts[r]++
	w.covered[h.Type] = counts
}

// Add merges the coverage of another simulation.
func (c Coverage) Add(other Coverage) {
	for t, counts := range other {
		sum := c[t]
		for r, n := range counts {
			sum[r] += n
		}
		c[t] = sum
	}
}

func (c Coverage) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-20s", "")
	for _, name := range roleNames {
		fmt.Fprintf(&b, "%14s", name)
	}
	for _, t := range slices.Sorted(maps.Keys(c)) {
		fmt.Fprintf(&b, "\n%-20s", frameName(t))
		for _, n := range c[t] {
			fmt.Fprintf(&b, "%14d", n)
		}
	}
	return b.String()
}
