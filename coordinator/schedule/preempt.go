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
	whyNot Why = iota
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
)

// claim is a gang that needs capacity, with the properties that determine what it may preempt.
type claim struct {
	*entry
	tier Tier
	// head is set if no earlier gang of its class is waiting.
	head bool
	// mark is the gang's Mark. It is set only for a head.
	mark string
	// confined is set if its priority preempts only work of its own team.
	confined bool
}

// victim is an allocation that a gang may preempt.
type victim struct {
	*alloc
	why Why
}

// mayPreempt is a fast check of whether a gang that is not a head has any possible victim.
func (p *pass) mayPreempt(c claim) bool {
	if c.confined {
		return p.evictable.immediate > 0 || c.Kind == Start && c.member.team.hasBelow(c.priority)
	}
	below := c.priority
	if c.tier == Guaranteed {
		below = numLevels
	}
	return p.evictable.immediate > 0 || c.Kind == Start && slices.Max(p.evictable.byPriority[:below]) > 0
}

// why returns the reason for which the claim may preempt h, or whyNot. It ignores the quota of h's team.
func (c claim) why(h *alloc) Why {
	switch {
	case h.Preemptibility == UntilNeeded || h.Preemptibility == Leaving:
		return WhyNeeded
	case h.Preemptibility != UntilPreempted:
		return whyNot
	case len(h.BackfilledFor) > 0 && (c.priority >= h.priority || c.tier < Ordinary) && slices.Contains(h.BackfilledFor, c.mark):
		return WhyBackfilled
	case c.Kind != Start || c.member == nil:
		return whyNot
	case c.tier == Guaranteed && h.member.team != c.member.team:
		return WhyQuota
	case c.confined && h.member.team != c.member.team:
		return whyNot
	case h.priority < c.priority && !h.Overdue:
		return WhyPriority
	}
	return whyNot
}

// byPreemption returns a way to fit a gang on nodes by preemption alone. If it returns nil, all possible victims have
// been removed from the simulation.
//
// A team loses at most what it uses beyond its quota. Its cheapest allocations may be scattered across nodes, and could
// use up that amount without freeing enough on any one node. The first search therefore ignores the running total, and
// a second, strict search runs only if the first fails or violates a quota.
func (p *pass) byPreemption(c claim, nodes []int32, victims *lazySort, prefer preference) *option {
	w, overdrawn := p.evict(c, nodes, victims, prefer, false)
	if overdrawn && (w == nil || !respectsQuotas(w.victims)) {
		w, _ = p.evict(c, nodes, victims, prefer, true)
	}
	return w
}

// reclaimed totals the resources taken from each team.
type reclaimed map[*team]amount

// add counts a victim and returns true, unless its team's quota protects it, given the earlier victims.
func (t reclaimed) add(v victim) bool {
	if v.why != WhyQuota && v.why != WhyPriority {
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
	v := p.sim
	v.reset(nodes)
	v.setShape(c.shape)
	p.searches++
	var removed []victim
	taken := make(reclaimed)
	bindings := v.tryFit(prefer)
	for key := range victims.all() {
		if bindings != nil {
			break
		}
		p.work += 30
		next := victim{key.alloc, c.why(key.alloc)}
		if p.preempted[next.alloc] {
			next.why = WhyNeeded
		}
		if next.why == whyNot || !v.overlaps(next.alloc) {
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
		bindings = v.tryFit(prefer)
	}
	if bindings == nil {
		return nil, overdrawn
	}
	w = &option{bindings: bindings, needs: needsOf(bindings)}
	for _, next := range slices.Backward(removed) { // Reprieve the victims that turn out to be unnecessary, most expensive first.
		if w.needsResourcesOf(next.alloc, v) {
			w.victims = append(w.victims, next)
			continue
		}
		for i, n := range next.nodes {
			if n >= 0 && v.included[n] {
				v.avail[n] = v.avail[n].Minus(next.Held[i].Resources)
			}
		}
	}
	return w, overdrawn
}

func (w *option) needsResourcesOf(h *alloc, v *simulation) bool {
	for i, n := range h.nodes {
		if needs, used := w.needs[n]; used && !v.avail[n].Minus(h.Held[i].Resources).Covers(needs) {
			return true
		}
	}
	return false
}

// displaceSpares preempts spare workers on reserved nodes for a gang that may backfill there. It reports whether that
// frees enough resources.
func (p *pass) displaceSpares(e *entry, w *Waiting) bool {
	s, borrows := e.shape, borrowTime(e)
	if p.evictable.immediate == 0 || borrows >= s.displaceFailsFrom || e.WholeNodes {
		return false
	}
	isReclaimable := func(t nodeAlloc) bool { return t.Preemptibility == UntilNeeded || t.Preemptibility == Leaving }
	bindings, _ := p.fit(s, s.class.nodes, func(n int32) Resources {
		avail := p.availableOn(n, borrows)
		if p.reservations[n] != nil && p.reservations[n].lends(p.now, borrows) {
			for _, t := range p.held[n] {
				if isReclaimable(t) {
					avail = avail.Plus(t.resources)
				}
			}
		}
		return avail
	}, p.preferenceOf(e))
	if bindings == nil {
		s.displaceFailsFrom = borrows
		return false
	}
	w.Cause, w.Reservation = weirv1.WaitCause_WAIT_CAUSE_PREEMPTION, &Reservation{For: e.Gang, Imminent: true}
	p.charge(e, w.Tier, e.needs)
	for _, b := range bindings {
		p.allocate(b, borrows)
	}
	for _, n := range slices.Sorted(maps.Keys(needsOf(bindings))) {
		w.Reservation.Nodes = append(w.Reservation.Nodes, p.nodes[n].Name)
		left := p.free[n] // negative by the amount that must be freed
		for _, preemptibility := range [...]Preemptibility{Leaving, UntilNeeded} {
			for _, t := range p.held[n] {
				if t.Preemptibility == preemptibility && left.isOverdrawn() {
					left = left.Plus(t.resources)
					p.preempt(t.alloc, e, WhyNeeded)
				}
			}
		}
	}
	return true
}

// preempt adds a preemption to the plan, unless the allocation is already leaving.
func (p *pass) preempt(h *alloc, e *entry, why Why) {
	if h.Preemptibility == Leaving || p.preempted[h] {
		return
	}
	if p.preempted == nil {
		p.preempted = make(map[*alloc]bool)
	}
	p.preempted[h] = true
	p.plan.Preemptions = append(p.plan.Preemptions, Preemption{h.Allocation, e.Gang, why})
}
