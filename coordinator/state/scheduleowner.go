package state

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// A schedule submits runs as its owner, with the secrets of its team. The entry that takes the required role from the owner
// also suspends the schedule. The suspension is stored rather than derived, so it outlasts the return of that user name,
// which may belong to a different person by then.

// MissingRole explains why a user may not own a schedule that needs role in team. It returns "" if the user may.
func (m *Machine) MissingRole(user, team string, role rbac.Role) string {
	team = teamName(team)
	switch actual := m.Person(user).RoleIn(team); {
	case actual >= role:
		return ""
	case !m.HasUser(user):
		return fmt.Sprintf("its owner %s was removed from the cluster", user)
	case actual == rbac.None:
		return fmt.Sprintf("its owner %s is no longer in team %s", user, team)
	default:
		return fmt.Sprintf("it needs the role %s in team %s, and its owner %s has %s", role, team, user, actual)
	}
}

// Suspension describes why a schedule is suspended and how to restart it. It returns "" for other schedules.
func Suspension(s *weirv1.Schedule) string {
	if s.GetSuspended() == "" {
		return ""
	}
	return fmt.Sprintf("%s; take it over with 'weir schedule take-over %s'", s.Suspended, s.Name)
}

// checkScheduleOwners checks all schedules after an entry that has changed users, teams or roles (V9).
func (c change) checkScheduleOwners() {
	for _, s := range c.state.Schedules {
		c.checkScheduleOwner(s)
	}
}

// checkScheduleOwner suspends a schedule, and drops its waiting firings, if its owner lacks the required role.
func (c change) checkScheduleOwner(s *weirv1.Schedule) {
	if !c.Has(RuleScheduleOwners) || s.Suspended != "" || s.Authority == nil || s.Authority.ClusterSecret {
		return
	}
	if s.Suspended = c.MissingRole(s.User, s.Team, rbac.Role(s.Authority.Role)); s.Suspended != "" {
		c.clearFirings(s)
		c.stopBackfill(s.Backfill, "the schedule was suspended")
		c.notifyStartFailure(s, nil, Suspension(s))
		c.lookup.scheduleFired = true
	}
}

// setScheduleOwner applies a takeover, or completes a schedule from before format 6.
func (c change) setScheduleOwner(owner *weirv1.ScheduleOwner) error {
	s := c.schedule(owner.GetSchedule())
	switch {
	case owner.GetAuthority() == nil:
		return fmt.Errorf("%w: the 'authority' field is missing from the owner of schedule %q", ErrInvalid, owner.GetSchedule())
	case s == nil:
		return fmt.Errorf("%w: schedule %q", ErrNotFound, owner.Schedule)
	case !proto.Equal(s.CreatedAt, owner.CreatedAt), owner.Migration && s.Authority != nil:
		return fmt.Errorf("%w: schedule %s: it was changed concurrently; try again", ErrStale, s.Name)
	}
	if s.Suspended != "" {
		s.Suspended = ""
		c.endStop(s)
	}
	s.User, s.Request.User, s.Authority = owner.User, owner.User, owner.Authority
	c.lookup.scheduleFired = true
	c.checkScheduleOwner(s)
	return nil
}

// Schedule returns a copy of the schedule with this name, including its spec, or nil.
func (m *Machine) Schedule(name string) *weirv1.Schedule { return proto.CloneOf(m.schedule(name)) }

// UnmigratedSchedules returns copies of the schedules that have no authority yet, once the format supports one.
func (m *Machine) UnmigratedSchedules() []*weirv1.Schedule {
	return cloneMatching(m.state.Schedules, m.isUnmigrated)
}

func (m *Machine) isUnmigrated(s *weirv1.Schedule) bool {
	return m.Has(RuleScheduleOwners) && s.Authority == nil && m.isScheduleVisible(s)
}

// SuspendedSchedules returns the names of the suspended schedules, sorted.
func (m *Machine) SuspendedSchedules() (names []string) {
	for _, s := range m.state.Schedules {
		if s.Suspended != "" && m.isScheduleVisible(s) {
			names = append(names, s.Name)
		}
	}
	return names
}
