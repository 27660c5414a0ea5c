package schedule

import (
	"iter"
	"slices"
	"time"
)

// A search for capacity removes allocations in some order, and usually needs only the first few of up to 100,000. The
// queue therefore stores the sort keys contiguously, and a pass sorts them lazily.

// sortKey holds the fields by which an allocation is ordered.
type sortKey struct {
	*alloc
	serial uint64 // breaks ties
	total  amount
	// saved and ends are Unix nanoseconds; ends is 0 without a time limit.
	saved, ends int64
	// minPreemptor is the lowest priority that may preempt the allocation, judging by its preemptibility alone. It is
	// numLevels if no priority may.
	minPreemptor   level
	preemptibility Preemptibility
}

func sortKeyOf(h *alloc) sortKey {
	c := sortKey{alloc: h, serial: h.serial, total: h.total, saved: h.Saved.UnixNano(), preemptibility: h.Preemptibility, minPreemptor: spare}
	if !h.Ends.IsZero() {
		c.ends = h.Ends.UnixNano()
	}
	switch {
	case h.Preemptibility == UntilEnd:
		c.minPreemptor = numLevels
	case h.Preemptibility == UntilPreempted && len(h.BackfilledFor) == 0:
		c.minPreemptor = h.priority + 1
	}
	return c
}

// ranked is an allocation with its rank in some order.
type ranked struct {
	*sortKey
	rank float64
}

// lazySort yields allocations in ascending rank, and sorts only as far as it is iterated.
type lazySort struct {
	sorted []ranked
	rest   heap[ranked]
}

func newLazySort(all []ranked) *lazySort {
	return &lazySort{rest: newHeap(all, func(a, b *ranked) bool { return a.rank < b.rank || a.rank == b.rank && a.serial < b.serial })}
}

func (l *lazySort) all() iter.Seq[ranked] {
	return func(yield func(ranked) bool) {
		for i := 0; i < len(l.sorted) || !l.rest.empty(); i++ {
			if i == len(l.sorted) {
				l.sorted = append(l.sorted, l.rest.pop())
			}
			if !yield(l.sorted[i]) {
				return
			}
		}
	}
}

// allocSet holds the allocations that a search may consider, and caches their orderings.
type allocSet struct {
	keys []sortKey
	// byLoss caches the possible victims of each priority. The last element has the victims of a quota claim.
	byLoss [numLevels + 1]*lazySort
}

// allocsOn returns the allocations on a small set of nodes, except Permanent ones.
func (p *pass) allocsOn(nodes []int32) *allocSet {
	p.searches++
	r := new(allocSet)
	for _, n := range nodes {
		for _, t := range p.held[n] {
			if t.lastSearch != p.searches && t.Preemptibility != Permanent {
				t.lastSearch, r.keys = p.searches, append(r.keys, sortKeyOf(t.alloc))
			}
		}
	}
	p.work += 20 * len(r.keys)
	return r
}

// restartCost is the time that a preempted gang loses in addition to its work since the last checkpoint.
const restartCost = 10 * time.Second

// victims returns the allocations that a claim may be able to preempt, cheapest first: leaving allocations, then spare
// workers, then the rest by lost work, which is their dominant share times the time since their last checkpoint.
func (p *pass) victims(r *allocSet, c claim) *lazySort {
	reach := c.priority
	if c.tier == Guaranteed {
		reach = numLevels
	}
	if r.byLoss[reach] == nil {
		var all []ranked
		for i := range r.keys {
			switch one := &r.keys[i]; {
			case one.minPreemptor > reach || one.preemptibility == UntilEnd:
			case one.preemptibility == Leaving:
				all = append(all, ranked{one, -1})
			case one.preemptibility == UntilNeeded:
				all = append(all, ranked{one, 0})
			default:
				all = append(all, ranked{one, one.total.dominantShare(p.capacity) * float64(max(p.now.UnixNano()-one.saved, 0)+int64(restartCost))})
			}
		}
		r.byLoss[reach], p.work = newLazySort(all), p.work+len(r.keys)+3*len(all)
	}
	return r.byLoss[reach]
}

// byEnd returns the allocations that have a time limit, ordered by it, and separately those that have none.
func (p *pass) byEnd(lists ...[]sortKey) (bounded *lazySort, unlimited []*alloc) {
	var all []ranked
	for _, keys := range lists {
		all = slices.Grow(all, len(keys))
		for i := range keys {
			if one := &keys[i]; one.ends == 0 {
				unlimited = append(unlimited, one.alloc)
			} else {
				all = append(all, ranked{one, float64(one.ends - p.now.UnixNano())})
			}
		}
		p.work += 4 * len(keys)
	}
	return newLazySort(all), unlimited
}
