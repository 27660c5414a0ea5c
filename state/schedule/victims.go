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
	// savedAt and endsAt are Unix nanoseconds; endsAt is 0 without a time limit.
	savedAt, endsAt int64
	// minPreemptor is the lowest priority that may preempt the allocation, judging by its preemptibility alone. It is
	// numLevels if no priority may.
	minPreemptor   level
	preemptibility Preemptibility
}

func sortKeyOf(al *alloc) sortKey {
	key := sortKey{alloc: al, serial: al.serial, total: al.total, savedAt: al.Saved.UnixNano(), preemptibility: al.Preemptibility, minPreemptor: spare}
	if !al.Ends.IsZero() {
		key.endsAt = al.Ends.UnixNano()
	}
	switch {
	case al.Preemptibility == UntilEnd:
		key.minPreemptor = numLevels
	case al.Preemptibility == UntilPreempted && len(al.BackfilledFor) == 0:
		key.minPreemptor = al.priority + 1
	}
	return key
}

// rankedAlloc is an allocation with its rank in some order.
type rankedAlloc struct {
	*sortKey
	rank float64
}

// lazySort yields allocations in ascending rank, and sorts only as far as it is iterated.
type lazySort struct {
	sorted []rankedAlloc
	rest   heap[rankedAlloc]
}

func newLazySort(all []rankedAlloc) *lazySort {
	return &lazySort{rest: newHeap(all, func(a, b *rankedAlloc) bool { return a.rank < b.rank || (a.rank == b.rank && a.serial < b.serial) })}
}

func (l *lazySort) all() iter.Seq[rankedAlloc] {
	return func(yield func(rankedAlloc) bool) {
		for i := 0; i < len(l.sorted) || !l.rest.isEmpty(); i++ {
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
	p.numSearches++
	r := new(allocSet)
	for _, n := range nodes {
		for _, t := range p.allocsByNode[n] {
			if t.lastSearch != p.numSearches && t.Preemptibility != Permanent {
				t.lastSearch, r.keys = p.numSearches, append(r.keys, sortKeyOf(t.alloc))
			}
		}
	}
	p.visits += 20 * len(r.keys)
	return r
}

// restartCost is the time that a preempted gang loses in addition to its work since the last checkpoint.
const restartCost = 10 * time.Second

// victims returns the allocations that a claim may be able to preempt, cheapest first: leaving allocations, then spare
// workers, then the rest by lost work, which is their dominant share times the time since their last checkpoint.
func (p *pass) victims(r *allocSet, c claim) *lazySort {
	maxPriority := c.priority
	if c.tier == Guaranteed {
		maxPriority = numLevels
	}
	if r.byLoss[maxPriority] == nil {
		var all []rankedAlloc
		for i := range r.keys {
			switch key := &r.keys[i]; {
			case key.minPreemptor > maxPriority || key.preemptibility == UntilEnd:
			case key.preemptibility == Leaving:
				all = append(all, rankedAlloc{key, -1})
			case key.preemptibility == UntilNeeded:
				all = append(all, rankedAlloc{key, 0})
			default:
				all = append(all, rankedAlloc{key, key.total.dominantShare(p.capacity) * float64(max(p.now.UnixNano()-key.savedAt, 0)+int64(restartCost))})
			}
		}
		r.byLoss[maxPriority], p.visits = newLazySort(all), p.visits+len(r.keys)+3*len(all)
	}
	return r.byLoss[maxPriority]
}

// byEnd returns the allocations that have a time limit, ordered by that limit, and separately the allocations without a limit.
func (p *pass) byEnd(lists ...[]sortKey) (bounded *lazySort, unlimited []*alloc) {
	var all []rankedAlloc
	for _, keys := range lists {
		all = slices.Grow(all, len(keys))
		for i := range keys {
			if one := &keys[i]; one.endsAt == 0 {
				unlimited = append(unlimited, one.alloc)
			} else {
				all = append(all, rankedAlloc{one, float64(one.endsAt - p.now.UnixNano())})
			}
		}
		p.visits += 4 * len(keys)
	}
	return newLazySort(all), unlimited
}
