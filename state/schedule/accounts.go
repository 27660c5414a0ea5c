package schedule

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// accounts tracks the allowances, current usage and past usage of teams and users.
type accounts struct {
	teams   map[string]*team
	users   map[string]*account
	members map[[2]string]*member // keyed by team and user
	// queued lists the members with waiting gangs in the current pass, in no particular order.
	queued []*member
	// capacity is the total of all nodes, serving is the part that serving allocations use, and guaranteed is the sum
	// of all quotas.
	capacity, serving, guaranteed amount
	// accruedAt is the time up to which past usage has been accounted for.
	accruedAt time.Time
}

// account tracks the usage and limit of a team, or of a user across all teams.
type account struct {
	name      string
	allowance *weirv1.Allowance
	limit     amount
	// preemptsOthers is set if an admin has permitted its gangs to preempt other teams by priority.
	preemptsOthers bool
	// used is the total of its allocations. reclaimable is the part of used that is UntilNeeded or Leaving.
	used, reclaimable amount
	spares            map[*alloc]bool // the UntilNeeded allocations
	members           int

	// The fields below are reset in every pass.
	planned   amount            // needed by gangs that start or get a reservation
	requested amount            // needed by gangs that wait for capacity
	blocked   [numMeasures]bool // a gang is waiting for this limit, and later gangs must not overtake it
}

// team is an account with a quota.
type team struct {
	account
	quota amount
	// waiting is the total needed by the team's steps that have not started.
	waiting amount
	// withinQuota is the total of the allocations that started within the quota. protected is the total that other
	// teams cannot reclaim: withinQuota plus all non-preemptible allocations.
	protected, withinQuota amount
	// preemptible counts the team's UntilPreempted allocations by priority.
	preemptible [numLevels]int
	// recent and now are the sums over the team's members.
	recent, now float64

	// The fields below are reset in every pass.
	plannedProtected amount
	pendingShare     float64
}

// member is a user within one team. Fair share is computed per member, and each member has one line per priority.
type member struct {
	team *team
	user *account
	// used is the total of the member's allocations. It excludes spare workers, because they only use capacity that
	// would otherwise be idle.
	used amount
	// now is the used field expressed as a share of the cluster, as of the last pass. recent is the exponential moving
	// average of now.
	now, recent   float64
	queues        [numLevels]gangQueue
	gangs, allocs int

	pendingShare float64 // cluster share needed by the member's gangs that this pass has considered so far
}

func newAccounts() accounts {
	return accounts{teams: make(map[string]*team), users: make(map[string]*account), members: make(map[[2]string]*member)}
}

func (a *account) beginPass() {
	a.planned = amount{}
	a.requested = amount{}
	a.blocked = [numMeasures]bool{}
}

func (a *account) configure(all map[string]*weirv1.Allowance) {
	a.allowance = AllowanceOf(all, a.name)
	a.limit = boundOf(a.allowance.Limit)
	a.preemptsOthers = hasHighestPriority(all, a.name)
}

func (t *team) configure(s *settings) {
	t.account.configure(s.Teams)
	t.quota = boundOf(t.allowance.Quota)
	t.quota[steps] = unbounded
}

func (a *accounts) configure(s *settings) {
	for _, t := range a.teams {
		t.configure(s)
	}
	for _, user := range a.users {
		user.configure(s.People)
	}
	a.guaranteed = totalQuota(s.QueueSettings)
}

// totalQuota returns the sum of all team quotas.
func totalQuota(s *weirv1.QueueSettings) (sum amount) {
	for name, allowance := range s.GetTeams() {
		for m, n := range boundOf(allowance.GetQuota()) {
			if n != unbounded && measure(m) != steps && name != Wildcard {
				sum[m] = min(sum[m]+n, 1<<60)
			}
		}
	}
	return sum
}

func (a *accounts) memberOf(teamName, user string, s *settings) *member {
	if m := a.members[[2]string{teamName, user}]; m != nil {
		return m
	}
	m := &member{team: a.teams[teamName], user: a.users[user]}
	if m.team == nil {
		m.team = &team{account: account{name: teamName, spares: make(map[*alloc]bool)}}
		m.team.configure(s)
	}
	if m.user == nil {
		m.user = &account{name: user, spares: make(map[*alloc]bool)}
		m.user.configure(s.People)
	}
	m.team.members++
	m.user.members++
	a.teams[teamName], a.users[user], a.members[[2]string{teamName, user}] = m.team, m.user, m
	return m
}

// capPriority returns the requested priority, lowered to the highest that the member may use.
func (m *member) capPriority(requested weirv1.Priority) level {
	return effectiveLevel(requested, m.team.allowance, m.user.allowance)
}

func (m *member) accounts() [2]*account { return [2]*account{m.user, &m.team.account} }

// count adds an allocation to the usage totals if sign is 1, and removes it if sign is -1.
func (m *member) count(al *alloc, sign int) {
	times := int64(sign)
	m.allocs += sign
	if al.Preemptibility == UntilPreempted {
		m.team.preemptible[al.priority] += sign
	}
	reclaimable := al.Preemptibility == UntilNeeded || al.Preemptibility == Leaving
	for _, a := range m.accounts() {
		a.used.add(al.total, times)
		if reclaimable {
			a.reclaimable.add(al.total, times)
		}
		if al.Preemptibility == UntilNeeded && sign > 0 {
			a.spares[al] = true
		} else {
			delete(a.spares, al)
		}
	}
	if !reclaimable {
		m.used.add(al.total, times)
	}
	if !reclaimable && (al.Preemptibility == UntilEnd || al.Guaranteed) {
		m.team.protected.add(al.total, times)
	}
	if !reclaimable && al.Guaranteed {
		m.team.withinQuota.add(al.total, times)
	}
}

// minUsage is the past usage below which an idle member is dropped. At the default half-life, it corresponds to using
// 0.1% of the cluster for one second.
const minUsage = 1e-9

// accrue updates the members' past usage for the time since the last call, and resets the per-pass fields.
func (a *accounts) accrue(now time.Time, halfLife time.Duration) {
	decay := 0.0
	if !a.accruedAt.IsZero() && now.After(a.accruedAt) {
		decay = -math.Expm1(-math.Ln2 * float64(now.Sub(a.accruedAt)) / float64(halfLife))
	}
	if now.After(a.accruedAt) {
		a.accruedAt = now
	}
	for _, t := range a.teams {
		t.recent, t.now, t.pendingShare = 0, 0, 0
		t.plannedProtected = amount{}
		t.beginPass()
	}
	a.queued = a.queued[:0]
	for key, m := range a.members {
		m.recent += decay * (m.now - m.recent)
		m.now, m.pendingShare = min(m.used.dominantShare(a.capacity), 1), 0
		m.user.beginPass()
		m.team.recent += quantize(m.recent)
		m.team.now += quantize(m.now)
		if m.gangs > 0 {
			a.queued = append(a.queued, m)
		} else if m.allocs == 0 && m.recent < minUsage {
			a.removeMember(key, m)
		}
	}
}

// quantize rounds a cluster share to a multiple of 2^-40. Sums of such values are exact, so they do not depend on map
// iteration order.
func quantize(part float64) float64 { return math.Round(part*0x1p40) / 0x1p40 }

func (a *accounts) removeMember(key [2]string, m *member) {
	delete(a.members, key)
	m.team.members--
	if m.team.members == 0 {
		delete(a.teams, m.team.name)
	}
	m.user.members--
	if m.user.members == 0 {
		delete(a.users, m.user.name)
	}
}

// score returns the fair-share score that orders teams, and the members within a team; the lowest goes first. Current
// usage counts as much as past usage. Otherwise the first of two new users could take all of an empty cluster.
func score(recent, now, weight float64) float64 { return (recent + now) / 2 / weight }

func (t *team) score() float64 { return score(t.recent, t.now+t.pendingShare, t.allowance.Weight) }

func (m *member) score() float64 {
	return score(m.recent, m.now+m.pendingShare, m.user.allowance.Weight)
}

func (a *accounts) sortedMembers() []*member {
	return slices.SortedFunc(maps.Values(a.members), func(x, y *member) int {
		return cmp.Or(cmp.Compare(x.team.name, y.team.name), cmp.Compare(x.user.name, y.user.name))
	})
}

// Shares returns the fair-share state as of the last pass: each team, followed by its users.
func (q *Queue) Shares() (shares []*weirv1.Share) {
	var teamShare *weirv1.Share
	for _, m := range q.sortedMembers() {
		if t := m.team; teamShare == nil || teamShare.Team != t.name {
			teamShare = &weirv1.Share{
				Team: t.name, Allowance: t.allowance, Lately: t.recent, Now: t.now, Score: score(t.recent, t.now, t.allowance.Weight), Used: t.used.proto(),
			}
			shares = append(shares, teamShare)
		}
		waiting := uint32(m.gangs - len(m.queues[spare].entries))
		teamShare.Waiting += waiting
		shares = append(shares, &weirv1.Share{
			Team: m.team.name, Person: cmp.Or(m.user.name, Unknown), Allowance: m.user.allowance, Lately: m.recent, Now: m.now,
			Score: score(m.recent, m.now, m.user.allowance.Weight), Used: m.used.proto(), Waiting: waiting,
		})
	}
	return shares
}

// Unknown is the name displayed for the owner of runs that were submitted without a user name.
const Unknown = "(unknown)"
