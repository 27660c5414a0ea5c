package schedule

import (
	"slices"
	"time"
)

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
	// loss is the work that it would lose, in seconds of the whole cluster; below 0 for one that is leaving anyway.
	loss float64
}

// restartCost is what a preempted gang loses besides its work since the last checkpoint.
const restartCost = 10 * time.Second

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
	case h.Tenure != UntilPreempted || h.Key == c.Work():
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

// holdersOn returns the holders on some nodes that a gang may preempt and, for a head, the others that end one day.
func (p *pass) holdersOn(nodes []int32, c claim) (victims []victim, others []*holder) {
	p.searches++
	for _, n := range nodes {
		p.work += 8 * len(p.held[n])
		for _, t := range p.held[n] {
			h := t.holder
			if h.met == p.searches || h.Tenure == Lasting {
				continue
			}
			h.met = p.searches
			v := victim{holder: h, why: c.why(h)}
			switch {
			case h.Tenure == Leaving || p.preempted[h]:
				v.why, v.loss = WhyNeeded, -1
			case v.why == whyNot:
				if c.head {
					others = append(others, h)
				}
				continue
			case v.why != WhyNeeded:
				v.loss = h.has.partOf(p.capacity) * (max(p.now.Sub(h.Saved), 0) + restartCost).Seconds()
			}
			victims = append(victims, v)
		}
	}
	return victims, others
}

// byPreemption lets victims leave the vacancy, the cheapest loss first, until the gang fits. If it never does, all have left but those that a
// quota has spared.
func (p *pass) byPreemption(c claim, victims []victim, prefer preference) (w *way, spared []*holder) {
	v := p.vacancy
	cheapest := newHeap(victims, func(a, b *victim) bool { return a.loss < b.loss || a.loss == b.loss && a.Key < b.Key })
	var gone []victim
	taken := make(map[*team]amount) // negative
	seats := v.seats(prefer)
	for seats == nil && !cheapest.empty() {
		next := cheapest.pop()
		p.work += 16
		if t := next.member.team; next.why == WhyQuota || next.why == WhyPriority {
			if t.protects(next.holder, taken[t]) {
				spared = append(spared, next.holder)
				continue
			}
			less := taken[t]
			less.add(next.has, -1)
			taken[t] = less
		}
		v.vacate(next.holder)
		gone = append(gone, next)
		seats = v.seats(prefer)
	}
	if seats == nil {
		return nil, spared
	}
	w = &way{seats: seats, needs: needsOf(seats)}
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
	return w, nil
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
