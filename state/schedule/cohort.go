package schedule

import (
	"math/bits"
	"slices"
	"sort"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// In a long queue, a quick pass skips the gangs that are certain to wait, a cohort at a time (QU9). Skipped gangs still
// raise their owners' fair-share scores, so the remaining gangs are considered in the order of a full pass.

// cohort holds the gangs of one line that are refused for the same reasons, in arrival order.
type cohort struct {
	cohortKey
	entries arrivals
	// minBorrow is a lower bound for the borrow times of the gangs.
	minBorrow time.Duration
	slot      int // index in gangQueue.cohorts

	// seen is the number of the last pass that considered one of the gangs. In that pass, entries[:next] are done.
	seen uint64
	next int
}

type cohortKey struct {
	shape       *shape
	preemptible bool
	notBefore   time.Time
	// borrowBits is the binary logarithm of the borrow time. It bounds the number of cohorts if all time limits differ.
	borrowBits int
}

// joinCohort adds a gang of kind Start to its cohort. Other kinds are few and are never skipped.
func (l *gangQueue) joinCohort(e *entry) {
	key := cohortKey{e.shape, e.Preemptible, e.NotBefore, bits.Len64(uint64(borrowTime(e)))}
	c := l.cohortByKey[key]
	if c == nil {
		if l.cohortByKey == nil {
			l.cohortByKey = make(map[cohortKey]*cohort)
		}
		c = &cohort{cohortKey: key, minBorrow: unlimitedBorrow, slot: len(l.cohorts)}
		l.cohortByKey[key], l.cohorts = c, append(l.cohorts, c)
	}
	e.cohort, c.minBorrow = c, min(c.minBorrow, borrowTime(e))
	c.entries.insert(e)
}

func (l *gangQueue) leaveCohort(e *entry) {
	c := e.cohort
	e.cohort = nil
	c.entries.remove(e)
	if len(c.entries) > 0 {
		return
	}
	last := len(l.cohorts) - 1
	l.cohorts[last].slot = c.slot
	l.cohorts[c.slot], l.cohorts[last] = l.cohorts[last], nil
	l.cohorts = l.cohorts[:last]
	delete(l.cohortByKey, c.cohortKey)
}

// isDone reports whether this pass has considered or skipped a gang.
func (p *pass) isDone(e *entry) bool {
	if e.seen == p.numPasses {
		return true
	}
	c := e.cohort
	return p.hasSkipped && c != nil && c.seen == p.numPasses && c.next > 0 && byArrival(e, c.entries[c.next-1]) <= 0
}

// refusal is the only effect that considering a gang of a refused cohort has on the rest of the pass.
type refusal struct {
	*cohort
	// share is added to the pending share of the gang's owners.
	share float64
	// requests is set if the gang's needs count as requested.
	requests bool
}

// refusalOf reports whether the results cached in this pass show that no gang of a cohort can start, preempt, reserve
// or block other gangs. It mirrors consider and tryStart.
func (p *pass) refusalOf(c *cohort, tier Tier) (r refusal, refused bool) {
	e, s := c.entries[0], c.shape
	r.cohort = c
	if c.seen != p.numPasses || (tier == Guaranteed && !p.isGuaranteed(e)) {
		return r, false
	}
	if e.NotBefore.After(p.now) || !p.isPossible(e) {
		return r, true
	}
	v := p.checkLimits(e, e.needs)
	if v.permanent {
		return r, true
	}
	r.share = e.needs.dominantShare(p.capacity)
	r.requests = v.cause == 0 || v.cause == weirv1.WaitCause_WAIT_CAUSE_QUOTA
	switch {
	case v.cause == weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT:
		return r, e.member.user.blocked[v.measure]
	case v.cause == weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT:
		return r, e.member.team.blocked[v.measure]
	case v.cause == weirv1.WaitCause_WAIT_CAUSE_QUOTA:
		return r, p.quotaBlocked[v.measure]
	case s.class.head == nil:
		return r, false
	case p.settings.NoBackfill:
		return r, true
	}
	claim := claim{entry: e, tier: tier, confined: p.isConfined(e, tier)}
	return r, s.refusedFrom >= 0 && c.minBorrow >= s.refusedFrom &&
		(!p.mayPreempt(claim) || slices.Contains(s.failedScopes, claim.victimScope())) &&
		(p.numEvictable.numImmediate == 0 || s.wholeNodes || c.minBorrow >= s.displaceFailsFrom)
}

// cohortsPerStep is the number of cohorts that skip may examine for each gang that a cursor has stepped over. It keeps
// skipping cheap in a line whose gangs all differ.
const cohortsPerStep = 8

// skip advances a cursor to the next gang that must be considered, and at most to the last one. The gangs in between
// become the cursor's gap.
func (p *pass) skip(cur *cursor, tier Tier) {
	l := cur.rest[0].queue
	cur.steps++
	if len(l.cohorts) == 0 || cur.steps*cohortsPerStep < len(l.cohorts) {
		return
	}
	cur.steps = 0
	target := cur.rest[len(cur.rest)-1]
	stopAt := func(e *entry) {
		if byArrival(e, target) < 0 && byArrival(e, cur.rest[0]) >= 0 {
			target = e
		}
	}
	if l.front != nil && l.front.queue == l {
		stopAt(l.front)
	}
	for _, e := range p.outOfTurn[l] {
		stopAt(e)
	}
	var refusals []refusal
	for _, c := range l.cohorts {
		if tier == Guaranteed && !p.mayBeGuaranteed(c.entries[0]) { // It is left for a later tier.
			continue
		}
		if c.seen != p.numPasses {
			stopAt(c.entries[0])
		} else if c.next == len(c.entries) {
			continue
		} else if r, refused := p.refusalOf(c, tier); refused {
			refusals = append(refusals, r)
		} else {
			stopAt(c.entries[c.next])
		}
		if target == cur.rest[0] {
			return
		}
	}
	if n := cur.rest.search(target); n > 0 {
		cur.gap, cur.rest, cur.refusals = cur.rest[:n], cur.rest[n:], refusals
		cur.score = p.scoreAt(cur, target)
		p.hasSkipped, p.plan.Partial = true, true
	}
}

// numBefore returns how many gangs of the cohort precede e and are not done.
func (c *cohort) numBefore(e *entry) int { return c.entries[c.next:].search(e) }

// scoreAt returns the score that a cursor's member has when the round reaches e, which is in its gap or follows it.
func (p *pass) scoreAt(cur *cursor, e *entry) float64 {
	if p.settings.ByArrival {
		return 0
	}
	m := cur.member
	pending := m.pendingShare
	for _, r := range cur.refusals {
		pending += float64(r.share * float64(r.numBefore(e)))
	}
	return score(m.recent, m.now+pending, m.user.allowance.Weight)
}

// settle accounts for the skipped gangs of a team that precede its next gang. If the team has no competitor, its score
// is irrelevant, and the gaps of the other members can wait for their turn.
func (p *pass) settle(team *teamCursor, competes bool) {
	next := team.members.top()
	p.closeGap(next, len(next.gap))
	for i := 1; competes && i < len(team.members.items); i++ {
		cur := &team.members.items[i]
		follows := func(n int) bool {
			return lessMember(next, &cursor{rest: cur.gap[n:], score: p.scoreAt(cur, cur.gap[n])})
		}
		if len(cur.gap) > 0 && !follows(0) {
			p.closeGap(cur, sort.Search(len(cur.gap), follows))
		}
	}
}

// closeGap applies the effects of the first n gangs of a cursor's gap.
func (p *pass) closeGap(cur *cursor, n int) {
	if n == 0 {
		return
	}
	m, end := cur.member, cur.rest[0]
	cur.gap = cur.gap[n:]
	if len(cur.gap) > 0 {
		end = cur.gap[0]
	}
	for _, r := range cur.refusals {
		count := r.numBefore(end)
		r.next += count
		share := float64(r.share * float64(count))
		m.pendingShare += share
		m.team.pendingShare += share
		if r.requests {
			for _, a := range m.accounts() {
				a.requested.add(r.entries[0].needs, int64(count))
			}
		}
	}
}

// checkGaps ends the pass if a skipped gang might no longer be refused for the same reason, because other gangs have used
// up a limit or quota in the meantime. Once those gangs have started, the next pass continues from there.
func (p *pass) checkGaps(teams []teamCursor, tier Tier) {
	for _, team := range teams {
		for i := range team.members.items {
			for _, r := range team.members.items[i].refusals {
				if _, refused := p.refusalOf(r.cohort, tier); !refused {
					p.stop()
					return
				}
			}
		}
	}
}
