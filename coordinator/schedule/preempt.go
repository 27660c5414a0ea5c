package schedule

import "slices"

// Preemption tells a holder to give its room back.
type Preemption struct {
	Holder *Holder
	For    *Gang
	Why    Why
}

// Why is the claim that a gang has to the room of a holder.
type Why int

// The claims.
const (
	whyNot Why = iota
	// WhyNeeded: the holder is a spare worker.
	WhyNeeded
	// WhyBackfilled: it was started on room that was reserved for the gang.
	WhyBackfilled
	// WhyQuota: the gang is within the quota of its team, and the holder is not.
	WhyQuota
	// WhyPriority: the gang has a higher priority, and the holder is not within a quota.
	WhyPriority
	// WhyStalled: the holder is the gang's own step, which cannot go on.
	WhyStalled
)

// claim is a gang that looks for room, with what it is entitled to.
type claim struct {
	*entry
	standing Standing
	// head is set if no gang of its class is waiting before it.
	head bool
}

// victim is a holder that a gang may preempt.
type victim struct {
	*holder
	why Why
}

// mayPreempt reports whether there is any holder that a gang other than a head might preempt.
func (p *pass) mayPreempt(c claim) bool {
	below := c.priority
	if c.standing == Guaranteed {
		below = numLevels
	}
	return p.yielding.atOnce > 0 || c.Kind == Start && slices.Max(p.yielding.byPriority[:below]) > 0
}

// why returns the claim of a gang to the room of a holder, quotas of the holder's team apart.
func (c claim) why(h *holder) Why {
	switch {
	case h.Tenure == UntilNeeded || h.Tenure == Leaving:
		return WhyNeeded
	case h.Tenure != UntilPreempted:
		return whyNot
	case len(h.BackfilledFor) > 0 && slices.Contains(h.BackfilledFor, c.Work()):
		return WhyBackfilled
	case c.Kind != Start || c.member == nil:
		return whyNot
	case c.standing == Guaranteed && h.member.team != c.member.team:
		return WhyQuota
	case h.priority < c.priority && !h.Overdue:
		return WhyPriority
	}
	return whyNot
}

// byPreemption lets victims leave the vacancy, the cheapest loss first, until the gang fits. If it never does, all have left but those that a
// quota protects.
func (p *pass) byPreemption(c claim, victims *lineup, prefer preference) *way {
	v := p.vacancy
	var gone []victim
	taken := make(map[*team]amount) // negative
	seats := v.seats(prefer)
	for next := range victims.all() {
		if seats != nil {
			break
		}
		p.work += 30
		h := next.holder
		why := c.why(h)
		if p.preempted[h] {
			why = WhyNeeded
		}
		if why == whyNot || !v.has(h) {
			continue
		}
		if t := h.member.team; why == WhyQuota || why == WhyPriority {
			if t.protects(h, taken[t]) {
				continue
			}
			less := taken[t]
			less.add(h.has, -1)
			taken[t] = less
		}
		p.vacate(h)
		gone = append(gone, victim{h, why})
		seats = v.seats(prefer)
	}
	if seats == nil {
		return nil
	}
	w := &way{seats: seats, needs: needsOf(seats)}
	for _, next := range slices.Backward(gone) { // Each that is not needed after all stays, the dearest first.
		if w.needsRoomOf(next.holder, v) {
			w.victims = append(w.victims, next)
			continue
		}
		for i, n := range next.nodes {
			if n >= 0 && v.among[n] {
				v.room[n] = v.room[n].Minus(next.Held[i].Resources)
			}
		}
	}
	return w
}

func (w *way) needsRoomOf(h *holder, v *vacancy) bool {
	for i, n := range h.nodes {
		if needs, seated := w.needs[n]; seated && !v.room[n].Minus(h.Held[i].Resources).Hold(needs) {
			return true
		}
	}
	return false
}

// preempt tells a holder to leave, unless it does already.
func (p *pass) preempt(h *holder, e *entry, why Why) {
	if h.Tenure == Leaving || p.preempted[h] {
		return
	}
	if p.preempted == nil {
		p.preempted = make(map[*holder]bool)
	}
	p.preempted[h] = true
	p.plan.Preemptions = append(p.plan.Preemptions, Preemption{h.Holder, e.Gang, why})
}
