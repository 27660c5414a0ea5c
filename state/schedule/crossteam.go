package schedule

import (
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Any user can request a high priority. In a restricted cluster, priority therefore preempts other teams' work only if
// an admin has set highest_priority for the team or the user (QU6). Priority orders the queue in either case.

// DefaultSettings returns the settings that a new cluster starts with.
func DefaultSettings() *weirv1.QueueSettings {
	return &weirv1.QueueSettings{CrossTeamPreemption: weirv1.CrossTeamPreemption_CROSS_TEAM_PREEMPTION_RESTRICTED}
}

// hasHighestPriority reports whether highest_priority is set for a team or user, by name or through Wildcard.
func hasHighestPriority(all map[string]*weirv1.Allowance, name string) bool {
	return all[name].GetHighestPriority() != 0 || all[Wildcard].GetHighestPriority() != 0
}

// isConfined reports whether a gang may preempt only its own team's work. A gang within its quota is never confined.
func (p *pass) isConfined(e *entry, tier Tier) bool {
	return p.settings.CrossTeamPreemption == weirv1.CrossTeamPreemption_CROSS_TEAM_PREEMPTION_RESTRICTED &&
		e.member != nil && tier != Guaranteed && !e.member.team.preemptsOthers && !e.member.user.preemptsOthers
}

// hasBelow reports whether the team has preemptible allocations below the given priority.
func (t *team) hasBelow(priority level) bool {
	return slices.ContainsFunc(t.preemptible[:priority], func(n int) bool { return n > 0 })
}

// isDeniedVictims reports whether other teams have allocations that the gang might preempt if it were not confined.
func (p *pass) isDeniedVictims(e *entry, tier Tier) bool {
	return e.Kind == Start && p.isConfined(e, tier) &&
		!slices.Equal(p.numEvictable.byPriority[:e.priority], e.member.team.preemptible[:e.priority])
}

// victimScope identifies the set of allocations that a claim can preempt. If preemption fails for one gang, it also
// fails for later gangs of the same shape and victim scope in that pass.
type victimScope struct {
	tier     Tier
	priority level
	confined bool
	// team is the team of a confined gang. It is nil if the team has nothing to preempt, so all such teams share one
	// search.
	team *team
}

func (c claim) victimScope() victimScope {
	r := victimScope{tier: c.tier, priority: c.priority, confined: c.confined}
	if c.confined && c.member.team.hasBelow(c.priority) {
		r.team = c.member.team
	}
	return r
}
