package schedule

import (
	"cmp"
	"maps"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A limit caps the resources that a user or team holds at one time. A quota is capacity guaranteed to a team. Other
// teams may borrow an unused quota, but only for preemptible work.

// violation describes a limit or quota that prevents a gang from starting.
type violation struct {
	cause   weirv1.WaitCause
	measure measure
	// bound is the limit or, for a quota, the capacity that is not guaranteed to other teams.
	bound int64
	// permanent is set if the gang exceeds the bound on its own.
	permanent bool
}

// checkLimits returns the limit or quota that prevents a gang with these needs from starting. The cause is 0 if there
// is none.
func (p *pass) checkLimits(e *entry, needs amount) violation {
	if e.member == nil || e.Moves {
		return violation{}
	}
	causes := [2]weirv1.WaitCause{weirv1.WaitCause_WAIT_CAUSE_PERSON_LIMIT, weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT}
	var first violation
	for i, a := range e.member.accounts() {
		for m := range numMeasures {
			if needs[m] > a.limit[m] {
				return violation{causes[i], m, a.limit[m], true}
			}
			used := a.used[m] + a.planned[m]
			if e.Kind == Spare { // A spare would be preempted immediately for its owner's waiting gangs.
				used += a.requested[m]
			}
			if first.cause == 0 && needs[m] > 0 && (a.blocked[m] || used+needs[m] > a.limit[m]) {
				first = violation{cause: causes[i], measure: m, bound: a.limit[m]}
			}
		}
	}
	if first.cause == 0 && !e.Preemptible {
		return p.checkQuota(e.member.team, needs)
	}
	return first
}

// block makes later gangs wait if they need the same resource from the same account. Otherwise a stream of small gangs
// could starve a large one (QU3).
func (p *pass) block(e *entry, v violation) {
	a := e.member.user
	switch {
	case v.permanent || e.Kind == Spare:
		return
	case v.cause == weirv1.WaitCause_WAIT_CAUSE_QUOTA:
		p.quotaBlocked[v.measure] = true
		return
	case v.cause == weirv1.WaitCause_WAIT_CAUSE_TEAM_LIMIT:
		a = &e.member.team.account
	}
	if !a.blocked[v.measure] {
		a.blocked[v.measure] = true
		p.preemptSpares(e, a, v.measure, e.needs[v.measure])
	}
}

// preemptSpares preempts an account's spare workers if they are all that keeps gang e over a limit.
func (p *pass) preemptSpares(e *entry, a *account, m measure, needs int64) {
	excess := a.used[m] - a.reclaimable[m] + a.planned[m] + needs - a.limit[m]
	if excess > 0 {
		return
	}
	spares := slices.SortedFunc(maps.Keys(a.spares), func(x, y *alloc) int { return cmp.Compare(x.Key, y.Key) })
	for _, al := range spares {
		if excess+al.total[m] <= 0 { // The gang is within the limit even if this spare stays.
			excess += al.total[m]
		} else {
			p.preempt(al, e, WhyNeeded)
		}
	}
}

// checkQuota returns a violation if non-preemptible work would use capacity that is guaranteed to other teams (QU6).
func (p *pass) checkQuota(t *team, needs amount) violation {
	var first violation
	for m := range steps {
		if p.guaranteed[m] == 0 || needs[m] == 0 {
			continue
		}
		unreserved := max(p.capacity[m]-p.serving[m]-p.guaranteed[m], 0)
		found := violation{cause: weirv1.WaitCause_WAIT_CAUSE_QUOTA, measure: m, bound: unreserved + t.quotaOf(m)}
		found.permanent = needs[m] > found.bound
		if found.permanent {
			return found
		}
		extra := t.borrowed(m, needs[m]) - t.borrowed(m, 0)
		if first.cause == 0 && extra > 0 && (p.quotaBlocked[m] || p.borrowed[m]+extra > unreserved) {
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

// borrowed returns by how much the team's protected usage would exceed its quota if the given amount were added.
func (t *team) borrowed(m measure, more int64) int64 {
	return max(t.protected[m]+t.plannedProtected[m]+more-t.quotaOf(m), 0)
}

// covers reports whether the team has a quota on a resource in needs, and total is within all such quotas.
func (t *team) covers(needs, total amount) bool {
	applies := false
	for m := range steps {
		if t.quota[m] != unbounded && needs[m] > 0 {
			if total[m] > t.quota[m] {
				return false
			}
			applies = true
		}
	}
	return applies
}

// committed returns the team's usage without spare and leaving allocations.
func (t *team) committed() amount { return t.used.plus(t.reclaimable, -1) }

// protects reports whether the team's quota protects an allocation from preemption, given the amount that was already
// reclaimed from the team. An allocation that started within the quota stays protected when the team later borrows
// capacity. Otherwise it could be preempted, fall within the quota again, and preempt in turn, in a cycle (QU4).
func (t *team) protects(al *alloc, taken amount) bool {
	return (al.Guaranteed && t.covers(al.total, t.withinQuota)) || t.covers(al.total, t.committed().plus(taken, -1))
}

// isGuaranteed reports whether a gang is within its team's quota, counting the gangs planned earlier in this pass.
func (p *pass) isGuaranteed(e *entry) bool {
	t := e.member.team
	return p.mayBeGuaranteed(e) && t.covers(e.needs, t.committed().plus(t.planned, 1).plus(e.needs, 1))
}

// mayBeGuaranteed reports whether a gang could start within its team's quota if the team ran nothing else.
func (p *pass) mayBeGuaranteed(e *entry) bool {
	return !e.NotBefore.After(p.now) && p.isPossible(e) && e.member.team.covers(e.needs, e.needs)
}

// charge counts a gang that starts or gets a reservation against its limits and quota for the rest of the pass.
func (p *pass) charge(e *entry, tier Tier, needs amount) {
	if e.member == nil || e.Moves {
		return
	}
	p.charged = true
	for _, a := range e.member.accounts() {
		a.planned.add(needs, 1)
	}
	t := e.member.team
	if !e.Preemptible || tier == Guaranteed {
		for m := range steps {
			p.borrowed[m] += t.borrowed(m, needs[m]) - t.borrowed(m, 0)
		}
		t.plannedProtected.add(needs, 1)
	}
}
