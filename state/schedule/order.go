package schedule

import (
	"cmp"
	"slices"
	"time"
)

// Tier is a section of the queue. A pass considers the tiers in ascending order.
type Tier int

// The tiers, in scheduling order.
const (
	// The Urgent tier holds the replicas of deployments and the missing processes of running steps.
	Urgent Tier = iota
	// Guaranteed gangs are within their team's quota. They are ordered by priority, then by fair share.
	Guaranteed
	// Overdue gangs have been at the front of their line for longer than max_wait. They are ordered by age.
	Overdue
	// Ordinary gangs are ordered by priority, then by fair share.
	Ordinary
)

// gangQueue holds the gangs of one member and priority, in arrival order.
type gangQueue struct {
	entries arrivals
	// cohorts partitions the gangs of kind Start.
	cohorts     []*cohort
	cohortByKey map[cohortKey]*cohort
	// front is the first eligible gang, and frontSince is when it became the front.
	front      *entry
	frontSince time.Time
}

func byArrival(a, b *entry) int {
	if order := a.Arrival.compare(b.Arrival); order != 0 {
		return order
	}
	return cmp.Compare(a.Key, b.Key)
}

// arrivals is a list of gangs in arrival order.
type arrivals []*entry

// search returns the number of gangs that precede e.
func (a arrivals) search(e *entry) int {
	i, _ := slices.BinarySearchFunc(a, e, byArrival)
	return i
}

func (a *arrivals) insert(e *entry) { *a = slices.Insert(*a, a.search(e), e) }

func (a *arrivals) remove(e *entry) {
	i := a.search(e)
	if i == 0 { // The common case needs no copying.
		(*a)[0], *a = nil, (*a)[1:]
		return
	}
	*a = slices.Delete(*a, i, i+1)
}

func (l *gangQueue) insert(e *entry) {
	l.entries.insert(e)
	if e.member != nil && e.Kind == Start {
		l.joinCohort(e)
	}
}

func (l *gangQueue) remove(e *entry) {
	l.entries.remove(e)
	if e.cohort != nil {
		l.leaveCohort(e)
	}
}

// updateFront updates the front of the line. eligible reports whether e is waiting only for its turn. The first
// eligible gang is the front, and only the front ages.
func (l *gangQueue) updateFront(e *entry, eligible bool, now time.Time) {
	if l.front != nil && (l.front.queue != l || (l.front == e && !eligible)) {
		l.front = nil
	}
	if eligible && (l.front == nil || byArrival(e, l.front) < 0) {
		l.front, l.frontSince = e, now
	}
}

// walk considers the gangs in queue order until the pass runs out of budget.
func (p *pass) walk() {
	p.pinned = slices.DeleteFunc(p.pinned, func(e *entry) bool { return e.queue == nil })
	for _, e := range p.urgent.entries {
		p.consider(e, Urgent)
	}
	if p.guaranteed != (amount{}) {
		for priority := high; priority >= low; priority-- {
			p.runRound(Guaranteed, priority)
		}
	}
	for _, e := range p.overdueGangs() {
		p.considerOutOfTurn(e, Overdue)
	}
	for priority := high; priority >= spare; priority-- {
		p.runRound(Ordinary, priority)
	}
}

// considerOutOfTurn considers a gang before the round reaches it in its line.
func (p *pass) considerOutOfTurn(e *entry, tier Tier) {
	p.consider(e, tier)
	if p.skips {
		p.outOfTurn[e.queue] = append(p.outOfTurn[e.queue], e)
	}
}

// overdueGangs returns the gangs that have waited longer than max_wait, oldest first. Only the front of a line ages;
// otherwise one user's whole backlog would eventually move ahead of everyone else.
func (p *pass) overdueGangs() (found []*entry) {
	for _, m := range p.queued {
		for priority := low; priority <= high; priority++ {
			l := &m.queues[priority]
			if l.front != nil && l.front.queue == l && l.front.seen != p.numPasses && !l.frontSince.Add(p.settings.maxWait).After(p.now) {
				found = append(found, l.front)
			}
		}
	}
	slices.SortFunc(found, func(a, b *entry) int { return cmp.Or(a.queue.frontSince.Compare(b.queue.frontSince), byArrival(a, b)) })
	return found
}

// cursor holds the part of a member's line that a round has not yet considered.
type cursor struct {
	member *member
	rest   arrivals
	score  float64 // the member's score when the round reaches rest[0]

	// gap holds the skipped gangs before rest that are not yet accounted for, and refusals holds their cohorts.
	gap      arrivals
	refusals []refusal
	steps    int // gangs stepped over since the last attempt to skip
}

// teamCursor holds the members of a team that have gangs left in a round.
type teamCursor struct {
	members heap[cursor]
	score   float64
}

func lessMember(a, b *cursor) bool {
	if a.score != b.score {
		return a.score < b.score
	}
	return byArrival(a.rest[0], b.rest[0]) < 0
}

func lessTeam(a, b *teamCursor) bool {
	if a.score != b.score {
		return a.score < b.score
	}
	return byArrival(a.members.top().rest[0], b.members.top().rest[0]) < 0
}

// runRound considers the gangs of one tier and priority. Pinned gangs come first. After that, it repeatedly picks the
// team with the lowest fair-share score, and the user with the lowest score in that team. Each gang raises both scores
// as if it were running, so owners alternate.
func (p *pass) runRound(tier Tier, priority level) {
	inTier := func(e *entry) bool { return tier != Guaranteed || p.isGuaranteed(e) }
	for _, e := range p.pinned {
		if !p.isDone(e) && e.priority == priority && inTier(e) {
			p.considerOutOfTurn(e, tier)
		}
	}
	teams := p.cursors(tier, priority)
	for !teams.isEmpty() && !p.stopped {
		team := teams.top()
		next := team.members.top()
		m, e := next.member, next.rest[0]
		next.refusals, p.charged = nil, false
		switch {
		case p.isDone(e):
			next.step()
		case inTier(e):
			p.consider(e, tier)
			next.step()
		case p.mayBeGuaranteed(e): // The entry is waiting for quota, and the rest of its line must not overtake it in this tier.
			next.rest = nil
		case p.visit():
			next.rest = next.rest[1:]
		}
		if p.hasSkipped && p.charged {
			p.checkGaps(teams.items, tier)
		}
		next.score, _ = p.scores(m)
		if len(next.rest) == 0 {
			team.members.pop()
		} else {
			if p.skips {
				p.skip(next, tier)
			}
			team.members.fix()
		}
		if team.members.isEmpty() {
			teams.pop()
			continue
		}
		if p.hasSkipped {
			p.settle(team, len(teams.items) > 1)
		}
		_, team.score = p.scores(m)
		teams.fix()
	}
}

// step moves past a gang that is done.
func (cur *cursor) step() {
	e := cur.rest[0]
	if c := e.cohort; c != nil && c.next < len(c.entries) && c.entries[c.next] == e {
		c.next++
	}
	cur.rest = cur.rest[1:]
}

func (p *pass) cursors(tier Tier, priority level) heap[teamCursor] {
	byTeam := make(map[*team][]cursor)
	for _, m := range p.queued {
		if rest := m.queues[priority].entries; len(rest) > 0 && (tier != Guaranteed || m.team.allowance.Quota != nil) {
			score, _ := p.scores(m)
			byTeam[m.team] = append(byTeam[m.team], cursor{member: m, rest: rest, score: score})
		}
	}
	teams := make([]teamCursor, 0, len(byTeam))
	for _, turns := range byTeam {
		_, score := p.scores(turns[0].member)
		teams = append(teams, teamCursor{newHeap(turns, lessMember), score})
	}
	return newHeap(teams, lessTeam)
}

func (p *pass) scores(m *member) (ofUser, ofTeam float64) {
	if p.settings.ByArrival {
		return 0, 0
	}
	return m.score(), m.team.score()
}
