package schedule

import (
	"cmp"
	"slices"
	"time"
)

// Standing is the part of the queue in which a gang stands. The parts come in this order.
type Standing int

// The standings.
const (
	// Urgent are serving replicas, and processes that running steps lack.
	Urgent Standing = iota
	// Guaranteed gangs are within the quota of their team. They go by priority, then by fair share.
	Guaranteed
	// Overdue gangs have been the next of their person for longer than the patience. They go by that time.
	Overdue
	// Ordinary gangs go by priority, then by fair share.
	Ordinary
)

// line has the gangs of one member and priority, in the order of arrival.
type line struct {
	entries []*entry
	// front is the first one that waits only for its turn, and frontSince when it became that.
	front      *entry
	frontSince time.Time
}

func byArrival(a, b *entry) int {
	if order := a.Arrival.compare(b.Arrival); order != 0 {
		return order
	}
	return cmp.Compare(a.Key, b.Key)
}

func (l *line) insert(e *entry) {
	i, _ := slices.BinarySearchFunc(l.entries, e, byArrival)
	l.entries = slices.Insert(l.entries, i, e)
}

func (l *line) remove(e *entry) {
	i, _ := slices.BinarySearchFunc(l.entries, e, byArrival)
	if i == 0 { // Most leave here, and the others need not move.
		l.entries[0], l.entries = nil, l.entries[1:]
		return
	}
	l.entries = slices.Delete(l.entries, i, i+1)
}

// age notes whether a gang of the line waits only for its turn. The first one that does is the front, and ages.
func (l *line) age(e *entry, inTurn bool, now time.Time) {
	if l.front != nil && (l.front.line != l || l.front == e && !inTurn) {
		l.front = nil
	}
	if inTurn && (l.front == nil || byArrival(e, l.front) < 0) {
		l.front, l.frontSince = e, now
	}
}

// walk considers all gangs in their order, until the pass has done enough.
func (p *pass) walk() {
	p.firm = slices.DeleteFunc(p.firm, func(e *entry) bool { return e.line == nil })
	for _, e := range p.urgent.entries {
		p.consider(e, Urgent)
	}
	if p.guaranteed != (amount{}) {
		for priority := high; priority >= low; priority-- {
			p.round(Guaranteed, priority)
		}
	}
	for _, e := range p.overdue() {
		p.consider(e, Overdue)
	}
	for priority := high; priority >= spare; priority-- {
		p.round(Ordinary, priority)
	}
}

// overdue returns the gangs that have waited too long, the longest first. Only the front of a line ages: otherwise the backlog of one person
// would one day stand before everybody else.
func (p *pass) overdue() (found []*entry) {
	for _, m := range p.queued {
		for priority := low; priority <= high; priority++ {
			l := &m.lines[priority]
			if l.front != nil && l.front.line == l && l.front.seen != p.passes && !l.frontSince.Add(p.settings.patience).After(p.now) {
				found = append(found, l.front)
			}
		}
	}
	slices.SortFunc(found, func(a, b *entry) int { return cmp.Or(a.line.frontSince.Compare(b.line.frontSince), byArrival(a, b)) })
	return found
}

// turn is the rest of a member's line in a round.
type turn struct {
	member *member
	rest   []*entry
	score  float64
}

// teamTurn is the members of a team that have gangs left in a round.
type teamTurn struct {
	members heap[turn]
	score   float64
}

func earlier(a, b *turn) bool {
	if a.score != b.score {
		return a.score < b.score
	}
	return byArrival(a.rest[0], b.rest[0]) < 0
}

func earlierTeam(a, b *teamTurn) bool {
	if a.score != b.score {
		return a.score < b.score
	}
	return byArrival(a.members.top().rest[0], b.members.top().rest[0]) < 0
}

// round considers the gangs of one standing and priority. Those for which room was kept come first. Then it is the turn of the team with the
// lowest score, and in it of the person with the lowest. Each gang counts against their scores as if it ran, so owners take turns.
func (p *pass) round(standing Standing, priority level) {
	belongs := func(e *entry) bool { return standing != Guaranteed || p.isGuaranteed(e) }
	for _, e := range p.firm {
		if e.seen != p.passes && e.priority == priority && belongs(e) {
			p.consider(e, standing)
		}
	}
	teams := p.turns(standing, priority)
	for !teams.empty() && !p.plan.Partial {
		team := teams.top()
		next := team.members.top()
		m, e := next.member, next.rest[0]
		switch {
		case e.seen == p.passes:
			next.rest = next.rest[1:]
		case belongs(e):
			p.consider(e, standing)
			next.rest = next.rest[1:]
		case p.mayBeGuaranteed(e): // It waits for the quota, and the gangs behind it do not pass it there.
			next.rest = nil
		case p.visit():
			next.rest = next.rest[1:]
		}
		if next.score, team.score = p.scores(m); len(next.rest) > 0 {
			team.members.fix()
		} else {
			team.members.pop()
		}
		if team.members.empty() {
			teams.pop()
		} else {
			teams.fix()
		}
	}
}

func (p *pass) turns(standing Standing, priority level) heap[teamTurn] {
	byTeam := make(map[*team][]turn)
	for _, m := range p.queued {
		if rest := m.lines[priority].entries; len(rest) > 0 && (standing != Guaranteed || m.team.allowance.Quota != nil) {
			score, _ := p.scores(m)
			byTeam[m.team] = append(byTeam[m.team], turn{m, rest, score})
		}
	}
	teams := make([]teamTurn, 0, len(byTeam))
	for _, turns := range byTeam {
		_, score := p.scores(turns[0].member)
		teams = append(teams, teamTurn{newHeap(turns, earlier), score})
	}
	return newHeap(teams, earlierTeam)
}

func (p *pass) scores(m *member) (ofPerson, ofTeam float64) {
	if p.settings.ByArrival {
		return 0, 0
	}
	return m.score(), m.team.score()
}
