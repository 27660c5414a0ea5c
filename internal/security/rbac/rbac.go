// Package rbac implements role-based access control. It only authorizes; the coordinator authenticates callers.
//
// Everything that users create belongs to a team: runs, models, datasets, deployments, schedules and secrets. A user
// has one role in each of their teams and none in the others. Access is denied by default. Start with Caller.
package rbac

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Role is a permission level within a team. Each role includes the lower ones.
type Role int

// Roles, in ascending order.
const (
	None Role = iota
	// Viewer can read everything except secrets.
	Viewer
	// Submitter can run workflows and modify their own work.
	Submitter
	// Operator can modify the work of other team members, and deploy.
	Operator
	// Admin can manage the team's members and secrets.
	Admin
)

var roleNames = []string{"none", "viewer", "submitter", "operator", "admin"}

func (r Role) String() string {
	if r < None || r > Admin {
		return fmt.Sprintf("right %d", int(r))
	}
	return roleNames[r]
}

// ParseRole parses a role name: viewer, submitter, operator or admin.
func ParseRole(text string) (Role, error) {
	if i := slices.Index(roleNames, text); i > int(None) {
		return Role(i), nil
	}
	return None, fmt.Errorf("invalid role %q; use viewer, submitter, operator or admin", text)
}

const (
	// DefaultTeam owns everything that predates teams.
	DefaultTeam = "default"
	// Cluster is a reserved team name that denotes a cluster-wide role, which applies to all teams and to the cluster
	// itself.
	Cluster = "everywhere"
)

// Caller is an authenticated user or service account.
type Caller struct {
	// Name is the user name. It is empty for a caller that authenticated with the cluster secret.
	Name string
	// ClusterRole applies to all teams, and to the administration of machines and users.
	ClusterRole Role
	// Roles holds the caller's role by team.
	Roles map[string]Role
	// Team owns the resources that the caller creates. It is empty if the caller has several teams and selected none.
	Team string
	// TeamSelected is set if the caller selected Team explicitly, which hides all other teams.
	TeamSelected bool
}

// RoleIn returns the caller's effective role in a team. An empty team means DefaultTeam.
func (c Caller) RoleIn(team string) Role {
	team = cmp.Or(team, DefaultTeam)
	return max(c.ClusterRole, c.Roles[team])
}

// HasRole reports whether the caller has at least the given role in a team. It is false for None.
func (c Caller) HasRole(role Role, team string) bool { return role > None && c.RoleIn(team) >= role }

// CanView reports whether the caller may read a team's resources.
func (c Caller) CanView(team string) bool { return c.HasRole(Viewer, team) }

// CanModify reports whether the caller may modify a resource that user created in a team.
func (c Caller) CanModify(team, user string) bool {
	return c.HasRole(Operator, team) || (c.Name != "" && c.Name == user && c.HasRole(Submitter, team))
}

// HasClusterRole reports whether the caller has at least the given cluster-wide role, which covers machines, users and
// storage.
func (c Caller) HasClusterRole(role Role) bool { return role > None && c.ClusterRole >= role }

// Teams returns the sorted teams in which the caller has an explicit role.
func (c Caller) Teams() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Roles)), func(team string) bool { return c.Roles[team] <= None })
}

// ForTeam returns the caller acting for a team. If team is empty, it selects DefaultTeam if the caller can view that or
// has no teams, and otherwise the caller's only team.
func (c Caller) ForTeam(team string) (Caller, error) {
	c.Team, c.TeamSelected = team, team != ""
	teams := c.Teams()
	switch {
	case team != "":
		if !c.CanView(team) {
			return c, fmt.Errorf("%s is not a member of team %q", c.name(), team)
		}
	case c.CanView(DefaultTeam) || len(teams) == 0:
		c.Team = DefaultTeam
	case len(teams) == 1:
		c.Team = teams[0]
	}
	return c, nil
}

// Limited returns the caller with all roles capped at maxRole and with access restricted to team. A maxRole of None
// imposes no cap, and an empty team imposes no restriction.
func (c Caller) Limited(maxRole Role, team string) Caller {
	if maxRole == None {
		maxRole = Admin
	}
	limited := Caller{Name: c.Name, Team: c.Team, Roles: make(map[string]Role)}
	if team != "" {
		limited.Roles[team] = min(maxRole, c.RoleIn(team))
		return limited
	}
	limited.ClusterRole = min(maxRole, c.ClusterRole)
	for team, role := range c.Roles {
		limited.Roles[team] = min(maxRole, role)
	}
	return limited
}

// Require returns an error if the caller lacks a role in a team. The error explains how to obtain the role.
func (c Caller) Require(role Role, team string) error {
	if c.HasRole(role, team) {
		return nil
	}
	if teams := c.Teams(); len(teams) > 0 && c.RoleIn(team) == None {
		return fmt.Errorf("%s is not a member of team %s; use --team %s", c.name(), cmp.Or(team, DefaultTeam), strings.Join(teams, " or --team "))
	}
	if c.Name != "" && c.ClusterRole == None && len(c.Teams()) == 0 {
		return fmt.Errorf("%s is not a member of any team; ask an admin to run 'weir team add TEAM %s'", c.Name, c.Name)
	}
	team = cmp.Or(team, DefaultTeam)
	return fmt.Errorf("requires the role %s in team %s, but %s has %s; ask a team admin to run 'weir team set %s %s %s'",
		role, team, c.name(), c.RoleIn(team), team, c.name(), role)
}

// RequireInAnyTeam returns an error unless the caller has the role in at least one team.
func (c Caller) RequireInAnyTeam(role Role) error {
	if c.HasClusterRole(role) {
		return nil
	}
	highest, bestTeam := None, DefaultTeam
	for _, team := range c.Teams() {
		if c.Roles[team] > highest {
			highest, bestTeam = c.Roles[team], team
		}
	}
	if role > None && highest >= role {
		return nil
	}
	return c.Require(role, bestTeam)
}

// RequireClusterRole returns an error if the caller lacks the cluster-wide role.
func (c Caller) RequireClusterRole(role Role) error {
	if c.HasClusterRole(role) {
		return nil
	}
	return fmt.Errorf("requires the cluster-wide role %s, but %s has %s; ask an admin to run 'weir team set %s %s %s'",
		role, c.name(), c.ClusterRole, Cluster, c.name(), role)
}

func (c Caller) name() string {
	return cmp.Or(c.Name, "the caller")
}

// Teams is a set of teams visible to a caller. Nil means all teams.
type Teams []string

// Has reports whether team is in the set. An empty team means DefaultTeam.
func (t Teams) Has(team string) bool {
	return t == nil || slices.Contains(t, cmp.Or(team, DefaultTeam))
}

// VisibleTeams returns the teams whose resources are visible to a call.
func (c Caller) VisibleTeams() Teams {
	visible := Teams{}
	switch {
	case c.TeamSelected && c.CanView(c.Team):
		return append(visible, cmp.Or(c.Team, DefaultTeam))
	case c.TeamSelected:
		return visible
	case c.HasClusterRole(Viewer):
		return nil
	}
	for team := range c.Roles {
		if c.CanView(team) {
			visible = append(visible, team)
		}
	}
	slices.Sort(visible)
	return visible
}
