package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/types/known/durationpb"
)

// Defaults of weirv1.QueueSettings.
const (
	DefaultHalfLife = 7 * 24 * time.Hour
	DefaultMaxWait  = 24 * time.Hour
)

// Wildcard is the name whose settings are the defaults for all teams or all users.
const Wildcard = "*"

// settings is a cluster's queue settings with the defaults filled in.
type settings struct {
	*weirv1.QueueSettings
	halfLife, maxWait time.Duration
}

func settingsOf(s *weirv1.QueueSettings) settings {
	if s == nil {
		s = new(weirv1.QueueSettings)
	}
	return settings{s, cmp.Or(max(s.HalfLife.AsDuration(), 0), DefaultHalfLife), cmp.Or(max(s.Patience.AsDuration(), 0), DefaultMaxWait)}
}

// AllowanceOf returns the effective allowance of a team or user. Unset fields other than the quota are inherited from
// Wildcard.
func AllowanceOf(all map[string]*weirv1.Allowance, name string) *weirv1.Allowance {
	named, defaults := all[name], all[Wildcard]
	a := &weirv1.Allowance{
		Weight: cmp.Or(named.GetWeight(), defaults.GetWeight(), 1), Quota: named.GetQuota(), Limit: cmp.Or(named.GetLimit(), defaults.GetLimit()),
		HighestPriority: cmp.Or(named.GetHighestPriority(), defaults.GetHighestPriority(), weirv1.Priority_PRIORITY_HIGH),
	}
	if namedLimit, defaultLimit := named.GetLimit(), defaults.GetLimit(); namedLimit != nil && defaultLimit != nil {
		a.Limit = &weirv1.Amount{
			CpuMillis: cmp.Or(namedLimit.CpuMillis, defaultLimit.CpuMillis), MemoryBytes: cmp.Or(namedLimit.MemoryBytes, defaultLimit.MemoryBytes),
			Gpus: cmp.Or(namedLimit.Gpus, defaultLimit.Gpus), Steps: cmp.Or(namedLimit.Steps, defaultLimit.Steps),
		}
	}
	return a
}

// level is a priority as an array index. Spare workers have an extra level below all priorities.
type level int

const (
	spare level = iota
	low
	normal
	high
	numLevels
)

func levelOf(p weirv1.Priority) level {
	switch p {
	case weirv1.Priority_PRIORITY_LOW:
		return low
	case weirv1.Priority_PRIORITY_HIGH:
		return high
	}
	return normal
}

func (l level) priority() weirv1.Priority {
	return weirv1.Priority_PRIORITY_LOW + weirv1.Priority(max(l, low)-low)
}

// amount is a vector of the quantities that quotas and limits apply to. In a quota or limit, unset elements are
// unbounded.
type amount [numMeasures]int64

// measure is an index into an amount.
type measure int

const (
	cpu measure = iota
	memory
	gpus
	steps
	numMeasures
)

const unbounded = math.MaxInt64

func amountOf(r Resources) amount {
	return amount{cpu: r.CPUMillis, memory: r.MemoryBytes, gpus: r.GPUs}
}

func boundOf(a *weirv1.Amount) (bound amount) {
	if a == nil {
		a = new(weirv1.Amount)
	}
	for m, n := range [numMeasures]*uint64{a.CpuMillis, a.MemoryBytes, a.Gpus, a.Steps} {
		bound[m] = unbounded
		if n != nil {
			bound[m] = int64(min(*n, 1<<60))
		}
	}
	return bound
}

func (a amount) proto() *weirv1.Amount {
	field := func(m measure) *uint64 { return new(uint64(max(a[m], 0))) }
	return &weirv1.Amount{CpuMillis: field(cpu), MemoryBytes: field(memory), Gpus: field(gpus), Steps: field(steps)}
}

func (a *amount) add(b amount, times int64) {
	for m := range a {
		a[m] += times * b[m]
	}
}

func (a amount) plus(b amount, times int64) amount {
	a.add(b, times)
	return a
}

// dominantShare returns the largest fraction that a has of any resource of total. Source: Ghodsi et al. 2011, Dominant
// Resource Fairness.
func (a amount) dominantShare(total amount) (share float64) {
	for m := range steps {
		if total[m] > 0 {
			share = max(share, float64(a[m])/float64(total[m]))
		}
	}
	return share
}

// maxAllowances limits the number of teams, and the number of users, in the settings.
const maxAllowances = 10_000

// CheckSettings returns an error that names the first invalid setting.
func CheckSettings(s *weirv1.QueueSettings) error {
	if value := s.GetCrossTeamPreemption(); weirv1.CrossTeamPreemption_name[int32(value)] == "" {
		return fmt.Errorf("cross_team_preemption must be 'restricted' or 'open', got %d", value)
	}
	for i, d := range []*durationpb.Duration{s.GetHalfLife(), s.GetPatience()} {
		if d != nil && d.AsDuration() < time.Second {
			return fmt.Errorf("%s must be at least 1s, got %s", [...]string{"half_life", "max_wait"}[i], d.AsDuration())
		}
	}
	for i, all := range []map[string]*weirv1.Allowance{s.GetTeams(), s.GetPeople()} {
		section := [...]string{"teams", "people"}[i]
		if len(all) > maxAllowances {
			return fmt.Errorf("%s has %d entries, but the limit is %d; put shared settings under %q", section, len(all), maxAllowances, Wildcard)
		}
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if problem := checkAllowance(all[name], AllowanceOf(all, name).Limit, i == 0 && name != Wildcard); problem != "" {
				return fmt.Errorf("%s.%s.%s", section, name, problem)
			}
		}
	}
	return nil
}

func checkAllowance(a *weirv1.Allowance, limit *weirv1.Amount, mayHaveQuota bool) (problem string) {
	switch w := a.GetWeight(); {
	case w != 0 && !(w >= 0.001 && w <= 1e6):
		return fmt.Sprintf("weight must be from 0.001 to 1000000, got %g", w)
	case a.GetQuota() == nil:
		return ""
	case !mayHaveQuota:
		return "quota: only a named team can have a quota; use 'weight' and 'limit' instead"
	case a.Quota.Steps != nil:
		return "quota: 'steps' is not supported; a quota can guarantee only 'cpu', 'memory' and 'gpus'"
	}
	bound := boundOf(limit)
	for m, n := range boundOf(a.Quota) {
		if n != unbounded && n > bound[m] {
			return fmt.Sprintf("quota of %s exceeds the limit of %s", measure(m).format(n), measure(m).format(bound[m]))
		}
	}
	return ""
}

// Overcommitted returns warnings about quotas that add up to the nodes' capacity or more.
func Overcommitted(s *weirv1.QueueSettings, nodes []Node) (warnings []string) {
	var capacity amount
	for _, node := range nodes {
		capacity.add(amountOf(node.Capacity), 1)
	}
	for m, n := range totalQuota(s) {
		switch m := measure(m); {
		case n > capacity[m]:
			warnings = append(warnings, fmt.Sprintf("the quotas add up to %s, but the connected nodes have %s, so not all quotas can be met at the same time",
				m.format(n), m.format(capacity[m])))
		case n > 0 && n == capacity[m]:
			warnings = append(warnings, fmt.Sprintf("the quotas cover all %s, so only preemptible work can run outside a quota", m.format(n)))
		}
	}
	return warnings
}

// EffectivePriority returns the requested priority, lowered to the highest that the team and the user may use.
func EffectivePriority(s *weirv1.QueueSettings, team, user string, requested weirv1.Priority) weirv1.Priority {
	return effectiveLevel(requested, AllowanceOf(s.GetTeams(), team), AllowanceOf(s.GetPeople(), user)).priority()
}

func effectiveLevel(requested weirv1.Priority, team, user *weirv1.Allowance) level {
	return min(levelOf(requested), levelOf(team.HighestPriority), levelOf(user.HighestPriority))
}

// ExceededLimit describes a limit that the gang exceeds on its own, or returns "".
func ExceededLimit(s *weirv1.QueueSettings, gang *Gang) string {
	needs := amountOf(gang.Needs())
	needs[steps] = 1
	for i, allowance := range []*weirv1.Allowance{AllowanceOf(s.GetPeople(), gang.User), AllowanceOf(s.GetTeams(), gang.Team)} {
		for m, limit := range boundOf(allowance.Limit) {
			if needs[m] > limit {
				w := Waiting{violation: violation{measure: measure(m), bound: limit, permanent: true}}
				return w.limitReason([...]string{cmp.Or(gang.User, "its owner"), "team " + gang.Team}[i])
			}
		}
	}
	return ""
}
