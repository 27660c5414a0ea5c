package schedule

import (
	"cmp"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A limit bounds what a person or a team has at once. A quota is guaranteed to a team: others may use that room while the team does not, but
// only with work that can be preempted.

// bar is a limit or quota that keeps a gang from starting.
type bar struct {
	cause   weirv1.WaitCause
	measure measure
	// bound is the limit, or what is guaranteed to no other team.
	bound int64
	// forGood is set if the gang alone is beyond it.
	forGood bool
}

// barred returns what keeps a gang from starting with these needs; its cause is 0 if nothing does.
func (p *pass) barred(e *entry, needs amount) bar {
	if e.member == nil || e.Moves {
		return bar{}
	}
	causes := [2]weirv1.WaitCause{weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT, weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT}
	var first bar
	for i, a := range e.member.accounts() {
		for m := range numMeasures {
			if needs[m] > a.limit[m] {
				return bar{causes[i], m, a.limit[m], true}
			}
			taken := a.used[m] + a.planned[m]
			if e.Kind == Spare { // It would be recalled at once for a gang of its owner that waits.
				taken += a.wanted[m]
			}
			if first.cause == 0 && needs[m] > 0 && (a.blocked[m] || taken+needs[m] > a.limit[m]) {
				first = bar{cause: causes[i], measure: m, bound: a.limit[m]}
			}
		}
	}
	if first.cause == 0 && !e.Preemptible {
		return p.overQuota(e.member.team, needs)
	}
	return first
}

// block lets later gangs wait too that need the same of the same account. Otherwise small ones would keep a large one out for ever.
func (p *pass) block(e *entry, b bar) {
	a := e.member.person
	switch {
	case b.forGood || e.Kind == Spare:
		return
	case b.cause == weirv1.WaitCause_WAIT_CAUSE_QUOTA:
		p.quotaBlocked[b.measure] = true
		return
	case b.cause == weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT:
		a = &e.member.team.account
	}
	if !a.blocked[b.measure] {
		a.blocked[b.measure] = true
		p.recallSpares(e, a, b.measure, e.needs[b.measure])
	}
}

// recallSpares ends spare workers of an account if they alone keep its gang beyond a limit.
func (p *pass) recallSpares(e *entry, a *account, m measure, needs int64) {
	over := a.used[m] - a.going[m] + a.planned[m] + needs - a.limit[m]
	if over > 0 {
		return
	}
	spares := slices.SortedFunc(maps.Keys(a.spares), func(x, y *holder) int { return cmp.Compare(x.Key, y.Key) })
	for _, h := range spares {
		if over+h.has[m] <= 0 { // It can stay.
			over += h.has[m]
		} else {
			p.preempt(h, e, WhyNeeded)
		}
	}
}

// overQuota returns a bar if work that cannot be preempted would take room that is guaranteed to other teams.
func (p *pass) overQuota(t *team, needs amount) bar {
	var first bar
	for m := range steps {
		if p.guaranteed[m] == 0 || needs[m] == 0 {
			continue
		}
		common := max(p.capacity[m]-p.serving[m]-p.guaranteed[m], 0)
		found := bar{cause: weirv1.WaitCause_WAIT_CAUSE_QUOTA, measure: m, bound: common + t.quotaOf(m)}
		if found.forGood = needs[m] > found.bound; found.forGood {
			return found
		}
		more := t.borrowed(m, needs[m]) - t.borrowed(m, 0)
		if first.cause == 0 && more > 0 && (p.quotaBlocked[m] || p.borrowed[m]+more > common) {
			first = found
		}
	}
	return first
}

func (t *team) quotaOf(m measure) int64 {
	if t.quota[m] == unbounded {
		return 0
	}
	return t.quota[m]
}

// borrowed returns what the team would have beyond its quota, in work that cannot be taken back, with so much more.
func (t *team) borrowed(m measure, more int64) int64 {
	return max(t.kept[m]+t.plannedKept[m]+more-t.quotaOf(m), 0)
}

// covers reports whether the quota of a team is about work with these needs, and has room for a total.
func (t *team) covers(needs, total amount) bool {
	about := false
	for m := range steps {
		if t.quota[m] != unbounded && needs[m] > 0 {
			if total[m] > t.quota[m] {
				return false
			}
			about = true
		}
	}
	return about
}

// staying returns what the team has that is neither spare nor leaving.
func (t *team) staying() amount { return t.used.plus(t.going, -1) }

// protects reports whether the quota of a team keeps a holder from being preempted, after others have given so much back. One that started
// within the quota stays protected when the team borrows room later. Otherwise it would be preempted, be within the quota again, and take the
// room back.
func (t *team) protects(h *holder, given amount) bool {
	return h.Guaranteed && t.covers(h.has, t.promised) || t.covers(h.has, t.staying().plus(given, -1))
}

// isGuaranteed reports whether a gang is within the quota of its team, after those before it in this pass.
func (p *pass) isGuaranteed(e *entry) bool {
	t := e.member.team
	return p.mayBeGuaranteed(e) && t.covers(e.needs, t.staying().plus(t.planned, 1).plus(e.needs, 1))
}

// mayBeGuaranteed reports whether a gang could start within the quota of its team if the team had nothing else.
func (p *pass) mayBeGuaranteed(e *entry) bool {
	return !e.NotBefore.After(p.now) && p.isPossible(e) && e.member.team.covers(e.needs, e.needs)
}

// charge counts a gang that starts, or has a reservation, against its limits and quota for the rest of the pass.
func (p *pass) charge(e *entry, standing Standing, needs amount) {
	if e.member == nil || e.Moves {
		return
	}
	for _, a := range e.member.accounts() {
		a.planned.add(needs, 1)
	}
	if t := e.member.team; !e.Preemptible || standing == Guaranteed {
		for m := range steps {
			p.borrowed[m] += t.borrowed(m, needs[m]) - t.borrowed(m, 0)
		}
		t.plannedKept.add(needs, 1)
	}
}
