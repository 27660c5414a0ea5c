package schedule

import (
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Preemption orders an allocation to release its resources for a gang.
type Preemption struct {
	Victim *Allocation
	For    *Gang
	Why    Why
}

// Why is the reason for which a gang may preempt an allocation.
type Why int

// The reasons for a preemption.
const (
	notPreemptible Why = iota
	// WhyNeeded means that the victim is a spare worker.
	WhyNeeded
	// WhyBackfilled means that the victim was backfilled on capacity reserved for the gang.
	WhyBackfilled
	// WhyQuota means that the gang is within its team's quota, and the victim is not.
	WhyQuota
	// WhyPriority means that the gang has a higher priority, and the victim is not within a quota.
	WhyPriority
	// WhyStalled means that the victim is the gang's own step, which cannot make progress.
	WhyStalled
	// WhyGrows means that the victim is the gang's own step, an elastic command that restarts with more processes.
	WhyGrows
)

// claim is a gang that needs capacity, with the properties that determine what it may preempt.
type claim struct {
	*entry
	tier Tier
	// isHead is set if no earlier gang of its class is waiting.
	isHead bool
	// mark is the gang's Mark. It is set only for a head.
	mark string
	// confined is set if the gang may use its priority only to preempt its own team's work.
	confined bool
}

// victim is an allocation that a gang may preempt.
type victim struct {
	*alloc
	reason Why
}

// mayPreempt is a fast check of whether a gang that is not a head has any possible victim.
func (p *pass) mayPreempt(c claim) bool {
	if c.confined {
		return p.numEvictable.numImmediate > 0 || (c.Kind == Start && c.member.team.hasBelow(c.priority))
	}
	below := c.priority
	if c.tier == Guaranteed {
		below = numLevels
	}
	return p.numEvictable.numImmediate > 0 || (c.Kind == Start && slices.Max(p.numEvictable.byPriority[:below]) > 0)
}

// preemptReason returns the reason for which the claim may preempt al, or notPreemptible. It ignores the quota of al's
// team.
func (c claim) preemptReason(al *alloc) Why {
	switch {
	case al.Preemptibility == UntilNeeded || al.Preemptibility == Leaving:
		return WhyNeeded
	case al.Preemptibility != UntilPreempted:
		return notPreemptible
	case len(al.BackfilledFor) > 0 && (c.priority >= al.priority || c.tier < Ordinary) && slices.Contains(al.BackfilledFor, c.mark):
		return WhyBackfilled
	case c.Kind != Start || c.member == nil:
		return notPreemptible
	case c.tier == Guaranteed && al.member.team != c.member.team:
		return WhyQuota
	case c.confined && al.member.team != c.member.team:
		return notPreemptible
	case al.priority < c.priority && !al.Overdue:
		return WhyPriority
	}
	return notPreemptible
}

// byPreemption returns a way to fit a gang on nodes by preemption alone. If it returns nil, all possible victims have
// been removed from the simulation.
//
// A team loses at most what it uses beyond its quota. Its cheapest allocations may be scattered across nodes, and could
// use up that amount without freeing enough on any one node. The first search therefore ignores the running total, and
// a second, strict search runs only if the first fails or violates a quota.
func (p *pass) byPreemption(c claim, nodes []int32, victims *lazySort, prefer preference) *option {
	opt, overdrawn := p.evict(c, nodes, victims, prefer, false)
	if overdrawn && (opt == nil || !respectsQuotas(opt.victims)) {
		opt, _ = p.evict(c, nodes, victims, prefer, true)
	}
	return opt
}

// reclaimed totals the resources taken from each team.
type reclaimed map[*team]amount

// add counts a victim and returns true, unless its team's quota protects it, given the earlier victims.
func (t reclaimed) add(v victim) bool {
	if v.reason != WhyQuota && v.reason != WhyPriority {
		return true
	}
	team := v.member.team
	if team.protects(v.alloc, t[team]) {
		return false
	}
	t[team] = t[team].plus(v.total, 1)
	return true
}

func respectsQuotas(victims []victim) bool {
	taken := make(reclaimed)
	return !slices.ContainsFunc(victims, func(v victim) bool { return !taken.add(v) })
}

// evict removes victims from a new simulation, cheapest first, until the gang fits. If strict is set, it skips victims
// once their team is down to its quota. Otherwise overdrawn reports whether it removed such a victim.
func (p *pass) evict(c claim, nodes []int32, victims *lazySort, prefer preference, strict bool) (w *option, overdrawn bool) {
	sim := p.sim
	sim.reset(nodes)
	sim.setShape(c.shape)
	p.numSearches++
	var removed []victim
	taken := make(reclaimed)
	bindings := sim.tryFit(prefer)
	for key := range victims.all() {
		if bindings != nil {
			break
		}
		p.visits += 30
		next := victim{key.alloc, c.preemptReason(key.alloc)}
		if p.preempted[next.alloc] {
			next.reason = WhyNeeded
		}
		if next.reason == notPreemptible || !sim.overlaps(next.alloc) {
			continue
		}
		if !taken.add(next) {
			if strict || next.member.team.protects(next.alloc, amount{}) {
				continue
			}
			overdrawn = true
		}
		p.vacate(next.alloc)
		removed = append(removed, next)
		bindings = sim.tryFit(prefer)
	}
	if bindings == nil {
		return nil, overdrawn
	}
	w = &option{bindings: bindings, needs: needsOf(bindings)}
	for _, next := range slices.Backward(removed) { // Reprieve the victims that turn out to be unnecessary, most expensive first.
		if w.needsResourcesOf(next.alloc, sim) {
			w.victims = append(w.victims, next)
			continue
		}
		for i, n := range next.nodes {
			if n >= 0 && sim.included[n] {
				sim.avail[n] = sim.avail[n].Minus(next.Held[i].Resources)
			}
		}
	}
	return w, overdrawn
}

func (opt *option) needsResourcesOf(al *alloc, v *simulation) bool {
	for i, n := range al.nodes {
		if needs, used := opt.needs[n]; used && !v.avail[n].Minus(al.Held[i].Resources).Covers(needs) {
			return true
		}
	}
	return false
}

// displaceSpares preempts spare workers on reserved nodes for a gang that may backfill there. It reports whether that
// frees enough resources.
func (p *pass) displaceSpares(e *entry, w *Waiting) bool {
	s, borrowFor := e.shape, borrowTime(e)
	if p.numEvictable.numImmediate == 0 || borrowFor >= s.displaceFailsFrom || e.WholeNodes {
		return false
	}
	isReclaimable := func(t nodeAlloc) bool { return t.Preemptibility == UntilNeeded || t.Preemptibility == Leaving }
	bindings, _ := p.fit(s, s.class.nodes, func(n int32) Resources {
		avail := p.availableOn(n, borrowFor)
		if p.reservations[n] != nil && p.reservations[n].canLend(p.now, borrowFor) {
			for _, t := range p.allocsByNode[n] {
				if isReclaimable(t) {
					avail = avail.Plus(t.resources)
				}
			}
		}
		return avail
	}, p.preferenceOf(e))
	if bindings == nil {
		s.displaceFailsFrom = borrowFor
		return false
	}
	w.Cause = weirv1.WaitCause_WAIT_CAUSE_PREEMPTION
	w.Reservation = &Reservation{For: e.Gang, Imminent: true}
	p.charge(e, w.Tier, e.needs)
	for _, b := range bindings {
		p.allocate(b, borrowFor)
	}
	for _, n := range slices.Sorted(maps.Keys(needsOf(bindings))) {
		w.Reservation.Nodes = append(w.Reservation.Nodes, p.nodes[n].Name)
		remaining := p.free[n] // negative by the amount that must be freed
		for _, preemptibility := range [...]Preemptibility{Leaving, UntilNeeded} {
			for _, t := range p.allocsByNode[n] {
				if t.Preemptibility == preemptibility && remaining.isOverdrawn() {
					remaining = remaining.Plus(t.resources)
					p.preempt(t.alloc, e, WhyNeeded)
				}
			}
		}
	}
	return true
}

// preempt adds a preemption to the plan, unless the allocation is already leaving.
func (p *pass) preempt(al *alloc, e *entry, why Why) {
	if al.Preemptibility == Leaving || p.preempted[al] {
		return
	}
	if p.preempted == nil {
		p.preempted = make(map[*alloc]bool)
	}
	p.preempted[al] = true
	p.plan.Preemptions = append(p.plan.Preemptions, Preemption{al.Allocation, e.Gang, why})
}
