package schedule

import (
	"iter"
	"slices"
	"time"
)

// A search for room lets holders leave in some order, and mostly needs the first few of 100,000. So the queue keeps what orders them side by side
// in memory, and a pass sorts only as far as its searches get.

// card has what orders a holder.
type card struct {
	*holder
	serial uint64 // breaks ties
	has    amount
	// saved and ends are Unix nanoseconds; ends is 0 without a time limit.
	saved, ends int64
	// takenBy is the lowest priority of a gang that may have its room, as far as its tenure says; numLevels if none may.
	takenBy level
	tenure  Tenure
}

func cardOf(h *holder) card {
	c := card{holder: h, serial: h.serial, has: h.has, saved: h.Saved.UnixNano(), tenure: h.Tenure, takenBy: spare}
	if !h.Ends.IsZero() {
		c.ends = h.Ends.UnixNano()
	}
	switch {
	case h.Tenure == UntilEnd:
		c.takenBy = numLevels
	case h.Tenure == UntilPreempted && len(h.BackfilledFor) == 0:
		c.takenBy = h.priority + 1
	}
	return c
}

// ranked is a holder with its place in an order.
type ranked struct {
	*card
	rank float64
}

// lineup yields holders by rank, the lowest first.
type lineup struct {
	sorted []ranked
	rest   heap[ranked]
}

func newLineup(all []ranked) *lineup {
	return &lineup{rest: newHeap(all, func(a, b *ranked) bool { return a.rank < b.rank || a.rank == b.rank && a.serial < b.serial })}
}

func (l *lineup) all() iter.Seq[ranked] {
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

// roster is the holders that a search may think of, in the orders that were asked for.
type roster struct {
	cards []card
	// byLoss has those that yield to each priority, and last those that yield to a quota.
	byLoss [numLevels + 1]*lineup
}

// rosterOn returns the holders on a few nodes.
func (p *pass) rosterOn(nodes []int32) *roster {
	p.searches++
	r := new(roster)
	for _, n := range nodes {
		for _, t := range p.held[n] {
			if t.met != p.searches && t.Tenure != Lasting {
				t.met, r.cards = p.searches, append(r.cards, cardOf(t.holder))
			}
		}
	}
	p.work += 20 * len(r.cards)
	return r
}

// restartCost is what a preempted gang loses besides its work since the last checkpoint.
const restartCost = 10 * time.Second

// victims returns the holders that may yield to a claim, the cheapest loss first: those that are leaving, spare workers, and then the others
// by their size times the time since they have saved their work.
func (p *pass) victims(r *roster, c claim) *lineup {
	reach := c.priority
	if c.standing == Guaranteed {
		reach = numLevels
	}
	if r.byLoss[reach] == nil {
		var all []ranked
		for i := range r.cards {
			switch one := &r.cards[i]; {
			case one.takenBy > reach || one.tenure == UntilEnd:
			case one.tenure == Leaving:
				all = append(all, ranked{one, -1})
			case one.tenure == UntilNeeded:
				all = append(all, ranked{one, 0})
			default:
				all = append(all, ranked{one, one.has.partOf(p.capacity) * float64(max(p.now.UnixNano()-one.saved, 0)+int64(restartCost))})
			}
		}
		r.byLoss[reach], p.work = newLineup(all), p.work+len(r.cards)+3*len(all)
	}
	return r.byLoss[reach]
}

// byEnd returns the holders of some lists that have a time limit, by that, and the others.
func (p *pass) byEnd(lists ...[]card) (bounded *lineup, endless []*holder) {
	var all []ranked
	for _, cards := range lists {
		all = slices.Grow(all, len(cards))
		for i := range cards {
			if one := &cards[i]; one.ends == 0 {
				endless = append(endless, one.holder)
			} else {
				all = append(all, ranked{one, float64(one.ends - p.now.UnixNano())})
			}
		}
		p.work += 4 * len(cards)
	}
	return newLineup(all), endless
}
