package schedule

import (
	"maps"
	"math"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// The first gang of a class that does not fit, the head, gets a reservation: a set of nodes on which it will fit once
// some allocations finish. A later gang may use free resources on those nodes only if that cannot delay the head: it is
// preemptible, its time limit expires before the reserved start, or the head does not need the resources. This is EASY
// backfilling (Lifka 1995), except that time limits are optional.

// Reservation is a set of nodes held for a gang.
type Reservation struct {
	For *Gang
	// Nodes is sorted.
	Nodes []string
	// Start is the latest time at which the blocking allocations finish, or zero if one of them has no time limit.
	Start time.Time
	// Imminent is set if the blocking allocations are already leaving.
	Imminent bool
}

// nodeReservation is the part of a reservation on one node.
type nodeReservation struct {
	*Reservation
	// extra is the capacity that the node will have at the reserved start beyond the reservation's needs.
	extra Resources
}

// unlimitedBorrow is the borrow time of a gang that is not preemptible and has no time limit.
const unlimitedBorrow = time.Duration(math.MaxInt64)

// maxBackfillGrace is the longest grace period of a gang that backfills as preemptible work. It bounds the head's
// delay.
const maxBackfillGrace = time.Minute

// borrowTime returns how long a gang would withhold reserved resources from their head. It is 0 if the gang can be
// preempted quickly.
func borrowTime(e *entry) time.Duration {
	switch {
	case e.Kind == Spare || (e.Kind == Start && e.Preemptible && e.Grace <= maxBackfillGrace):
		return 0
	case e.TimeLimit > 0:
		return e.TimeLimit
	}
	return unlimitedBorrow
}

// canLend reports whether the reserved resources may be borrowed for the given duration.
func (r *Reservation) canLend(now time.Time, borrowFor time.Duration) bool {
	return !r.Imminent && (borrowFor == 0 || (borrowFor != unlimitedBorrow && !r.Start.IsZero() && borrowFor <= r.Start.Sub(now)))
}

// availableOn returns the resources of node n that are available now to a gang with the given borrow time.
func (p *pass) availableOn(n int32, borrowFor time.Duration) Resources {
	if reservation := p.reservations[n]; reservation != nil && !reservation.canLend(p.now, borrowFor) {
		return p.free[n].atMost(reservation.extra)
	}
	return p.free[n]
}

// allocate subtracts a binding from the node's free resources and from the extra capacity of its reservation.
func (p *pass) allocate(b binding, borrowFor time.Duration) {
	p.free[b.node] = p.free[b.node].Minus(b.total)
	if p.reservations == nil {
		return
	}
	// Preemptible gangs also use up extra, because they may not be marked as backfilled.
	if reservation := p.reservations[b.node]; reservation != nil && (borrowFor == 0 || !reservation.canLend(p.now, borrowFor)) {
		reservation.extra = reservation.extra.Minus(b.total)
	}
}

// blockingReservation returns a reservation that alone prevents a gang of this shape from starting now, or nil if there
// is none.
func (p *pass) blockingReservation(s *shape) *Reservation {
	// Free capacity only shrinks during a pass, so a shape that did not fit need not be tried again.
	if s.blockerAt < 0 || (s.blocker != nil && s.blockerAt != len(p.plan.Started) && p.visits < p.maxWork) {
		s.blocker, s.blockerAt = nil, len(p.plan.Started)
		bindings, _ := p.fit(s, p.openNodes(s.class), p.freeOn, preference{})
		if bindings == nil {
			s.refusedFrom = 0
		}
		if i := slices.IndexFunc(bindings, func(b binding) bool { return p.reservations[b.node] != nil }); i >= 0 {
			s.blocker = p.reservations[bindings[i].node].Reservation
		}
	}
	return s.blocker
}

// option is one way to free capacity for a gang.
type option struct {
	bindings []binding
	// needs is the total of the bindings on each node.
	needs map[int32]Resources
	// victims are preempted only when no other allocation blocks the gang.
	victims []victim
	// mustWait is set if the gang must wait for allocations that it cannot preempt. start is when they finish. If that
	// is unknown, start is zero and cost measures how much of the needed capacity they hold.
	mustWait bool
	start    time.Time
	cost     int64
}

// isBetterThan reports whether opt is enough of an improvement to abandon the capacity held for last. Requiring an
// earlier start or half the cost ensures that a reservation cannot move forever (QU2).
func (opt *option) isBetterThan(last *option) bool {
	switch {
	case opt == nil || last == nil:
		return opt != nil
	case !opt.mustWait || !last.mustWait:
		return last.mustWait
	case opt.start.IsZero():
		return last.start.IsZero() && 2*opt.cost < last.cost
	}
	return last.start.IsZero() || opt.start.Before(last.start)
}

// preemptOrReserve preempts allocations for a gang that does not fit, or reserves nodes if the gang is the head of its
// class. It returns bindings only in the rare case that it finds a free placement that the greedy search missed.
func (p *pass) preemptOrReserve(e *entry, w *Waiting) []binding {
	s := e.shape
	c := claim{entry: e, tier: w.Tier, isHead: s.class.head == nil && e.Kind != Repair, confined: p.isConfined(e, w.Tier)}
	if c.isHead {
		c.mark = e.Mark()
	}
	if !c.isHead && (!p.mayPreempt(c) || (slices.Contains(s.failedScopes, c.victimScope()) && e.reserved == nil)) {
		e.reserved = nil
		return nil
	}
	last := p.lastReserved(e)
	best := p.findOption(c, last, p.allocsOn(last), nil)
	switch {
	case best != nil && !best.mustWait:
	case p.visits < p.maxWork || (best == nil && c.isHead && p.reservations == nil):
		if other := p.findOption(c, p.unreserved(s.class.nodes), &p.existing, p.added); other.isBetterThan(best) {
			best = other
		}
	default:
		p.plan.Inconclusive = true
	}
	if best == nil {
		e.reserved = nil
		if !slices.Contains(s.failedScopes, c.victimScope()) {
			s.failedScopes = append(s.failedScopes, c.victimScope())
		}
		if c.isHead && p.reservations != nil { // Its nodes are reserved for the head of another class. Prevent a later gang from becoming the head.
			s.class.head = p.anyReservation(s.class.nodes)
		}
		return nil
	}
	if !best.mustWait && len(best.victims) == 0 {
		return best.bindings
	}
	if needs, allowed := p.checkBindings(e, w, best.bindings); allowed {
		p.charge(e, w.Tier, needs)
		p.reserve(e, w, best)
	}
	return nil
}

func (p *pass) anyReservation(nodes []int32) *Reservation {
	for _, n := range nodes {
		if p.reservations[n] != nil {
			return p.reservations[n].Reservation
		}
	}
	return nil
}

// lastReserved returns the nodes of a gang's last reservation that are still eligible and unreserved.
func (p *pass) lastReserved(e *entry) (nodes []int32) {
	for _, name := range e.reserved {
		if n, known := p.index[name]; known {
			if _, inClass := slices.BinarySearch(e.shape.class.nodes, n); inClass {
				nodes = append(nodes, n)
			}
		}
	}
	return p.unreserved(nodes)
}

func (p *pass) unreserved(nodes []int32) []int32 {
	if p.reservations == nil {
		return nodes
	}
	return slices.DeleteFunc(slices.Clone(nodes), func(n int32) bool { return p.reservations[n] != nil })
}

// reserve reserves the nodes of an option for a gang, and preempts the victims if nothing else blocks the gang.
func (p *pass) reserve(e *entry, w *Waiting, opt *option) {
	r := &Reservation{For: e.Gang, Start: opt.start, Imminent: !opt.mustWait}
	if p.reservations == nil {
		p.reservations = make([]*nodeReservation, len(p.nodes))
	}
	kept := r.Imminent
	for _, n := range slices.Sorted(maps.Keys(opt.needs)) {
		atStart := p.free[n]
		for _, t := range p.allocsByNode[n] {
			if t.Preemptibility == Leaving || (opt.mustWait && !t.Ends.IsZero() && !t.Ends.After(opt.start)) {
				atStart = atStart.Plus(t.resources)
			}
		}
		p.reservations[n] = &nodeReservation{r, atStart.Minus(opt.needs[n])}
		r.Nodes = append(r.Nodes, p.nodes[n].Name)
		kept = kept || p.free[n].shortfall(opt.needs[n]) < 1000
	}
	e.reserved, w.Reservation = r.Nodes, r
	if kept && !e.pinned && e.queue != &p.urgent { // Capacity is idling for this gang, which would be wasted if fair share moved another gang ahead of it.
		e.pinned, p.pinned = true, append(p.pinned, e)
	}
	if opt.mustWait {
		w.Cause = weirv1.WaitCause_WAIT_CAUSE_RESERVATION
		e.shape.class.head = r
		return
	}
	w.Cause = weirv1.WaitCause_WAIT_CAUSE_PREEMPTION
	for _, v := range opt.victims {
		p.preempt(v.alloc, e, v.reason)
	}
}

// findOption returns the best option for fitting a gang on nodes, or nil if there is none. It removes allocations from
// a simulation until the gang fits: first those that the gang may preempt, then, for a head, the others in order of
// their time limits, and last those without a limit (QU2). added lists allocations that are not in allocs.
func (p *pass) findOption(c claim, nodes []int32, allocs *allocSet, added []sortKey) *option {
	if len(nodes) == 0 {
		return nil
	}
	if p.sim == nil {
		p.sim = newSimulation(p.cluster)
	}
	sim, prefer := p.sim, p.preferenceOf(c.entry)
	if w := p.byPreemption(c, nodes, p.victims(allocs, c), prefer); w != nil || !c.isHead {
		return w
	}

	bounded, unlimited := p.byEnd(allocs.keys, added)
	var start time.Time
	for next := range bounded.all() {
		p.visits += 30
		if next.Ends.After(start) && !start.IsZero() { // Remove all allocations that end at the same time before trying.
			if bindings := sim.tryFit(prefer); bindings != nil {
				return &option{bindings: bindings, needs: needsOf(bindings), mustWait: true, start: start}
			}
		}
		if sim.overlaps(next.alloc) && p.vacate(next.alloc) {
			start = next.Ends
		}
	}
	if bindings := sim.tryFit(prefer); bindings != nil {
		return &option{bindings: bindings, needs: needsOf(bindings), mustWait: true, start: start}
	}

	initialAvail, old := slices.Clone(sim.avail), make(map[int32]bool)
	for _, al := range unlimited {
		if p.vacate(al) && c.Since.Sub(al.Started) > p.settings.maxWait { // An allocation this old may never finish, so avoid its nodes.
			for _, n := range al.nodes {
				old[n] = true
			}
		}
	}
	prefer.cost = func(n int32, needs Resources) int64 {
		shortfall := initialAvail[n].shortfall(needs)
		if len(old) > 0 && old[n] {
			return 1000 * shortfall
		}
		return shortfall
	}
	bindings := sim.tryFit(prefer)
	if bindings == nil { // The greedy search depends on node order, and isPossible succeeded without preferences.
		bindings = sim.tryFit(preference{})
		if bindings == nil {
			return nil
		}
	}
	w := &option{bindings: bindings, needs: needsOf(bindings), mustWait: true}
	for n, needs := range w.needs {
		w.cost += prefer.cost(n, needs)
	}
	return w
}

// vacate removes an allocation from the simulation. It returns false if the allocation was already removed.
func (p *pass) vacate(al *alloc) bool {
	if al.lastSearch == p.numSearches {
		return false
	}
	al.lastSearch, p.visits = p.numSearches, p.visits+20
	for i, n := range al.nodes {
		p.sim.add(n, al.Held[i].Resources)
	}
	return true
}

func needsOf(bindings []binding) map[int32]Resources {
	needs := make(map[int32]Resources, len(bindings))
	for _, b := range bindings {
		needs[b.node] = needs[b.node].Plus(b.total)
	}
	return needs
}
